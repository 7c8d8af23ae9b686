import io
import os
import pty
import termios

from strongroom_node.cli.formats.table import (
    align_columns,
    fit_table,
    format_banner,
    format_key_value_banner,
    format_key_value_table,
    format_table,
)
from strongroom_node.cli.streams import Streams


def test_table_columns_are_aligned() -> None:
    assert format_table(("Path", "Type"), [("secret/", "kv"), ("sys/", "")]) == (
        "Path       Type\n----       ----\nsecret/    kv\nsys/       n/a"
    )
    assert format_key_value_table([("a", "multi\nline")]) == "Key    Value\n---    -----\na      multi\nline"
    assert align_columns([["∞", "x"], ["ab", "y"]]) == "∞     x\nab    y"


def test_banner_is_padded_to_the_content_width() -> None:
    assert format_banner("Secret Path", len("secret/data/b")) == "== Secret Path =="
    assert format_banner("Secret Path", len("secret/data/shared/app")) == "===== Secret Path ====="
    assert format_key_value_banner("Metadata", ["custom_metadata"]) == "======= Metadata ======="
    assert format_key_value_banner("Metadata", ["current_metadata_version"]) == "============ Metadata ============"
    assert format_key_value_banner("Version 1", ["deletion_time"]) == "====== Version 1 ======"
    assert format_key_value_banner("Data", ["k"]) == "== Data =="
    assert format_key_value_banner("Data", []) == "== Data =="


MOUNTS = [("secret/", "kv", "key-value store for the teams of the company"), ("sys/", "system", "")]


def test_a_narrow_terminal_wraps_the_last_column() -> None:
    header = ("Path", "Type", "Description")
    assert fit_table(header, MOUNTS, 200) == format_table(header, MOUNTS)
    assert fit_table(header, MOUNTS, 45) == (
        "Path       Type      Description\n"
        "----       ----      -----------\n"
        "secret/    kv        key-value store for the\n"
        "                     teams of the company\n"
        "sys/       system    n/a"
    )


def test_very_narrow_terminal_prints_one_block_per_row() -> None:
    assert fit_table(("Path", "Type", "Description"), MOUNTS[1:] * 2, 25) == (
        "Path           sys/\nType           system\nDescription    n/a\n\n"
        "Path           sys/\nType           system\nDescription    n/a"
    )


def test_table_is_fitted_to_the_width_only_on_a_terminal() -> None:
    def print_table(write_end: int) -> str:
        with os.fdopen(write_end, "w") as stdout:
            Streams(io.BytesIO(), stdout, io.StringIO()).print_table(("A", "B"), [("x" * 30, "y" * 30)])
        with os.fdopen(read_end) as output:  # a terminal may deliver a line in parts
            return output.readline() + output.readline()

    read_end, write_end = pty.openpty()
    termios.tcsetwinsize(write_end, (24, 50))
    assert print_table(write_end) == f"A    {'x' * 30}\nB    {'y' * 30}\n"
    read_end, write_end = os.pipe()
    assert print_table(write_end).startswith("A                                 B\n")
