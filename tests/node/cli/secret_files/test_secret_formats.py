"""The files of secrets: the vectors that the UI passes too, and round trips through other programs."""

import base64
import json
import random
import shutil
import subprocess
from pathlib import Path, PureWindowsPath

import pytest
from dotenv import dotenv_values, set_key

from strongroom_client.decoding import decode_document
from strongroom_client.json_text import read_json, write_json
from strongroom_node.cli.secret_files.file_names import decode_file_path, encode_file_path
from strongroom_node.cli.secret_files.formats import format_secret, parse_secret

VECTORS = json.loads((Path(__file__).parents[3] / "vectors" / "secret_files.json").read_text())
FRAGMENTS = [
    *"ab1 \t\n\r\\\\'\"$`#=~!*?;&|<>(){}[]:,%-é😀\x01\x1a\x1c\x7f\x81\x85\xa0\u2028\ufeff",
    *("$(touch executed)", "`touch executed`", "; touch executed", "${HOME}", "$HOME", "\\n", "\nB=", "export "),
]


def generate_values(count):
    generator = random.Random(1)
    return ["".join(generator.choices(FRAGMENTS, k=generator.randrange(9))) for _ in range(count)]


@pytest.mark.parametrize("case", VECTORS["read"])
def test_file_is_read_as_in_the_vectors(case):
    data, warnings = parse_secret(case["text"], case["name"])
    assert (data, len(warnings)) == (case["data"], case["warnings"])


@pytest.mark.parametrize("case", VECTORS["rejected"])
def test_invalid_file_is_rejected_without_its_values(case):
    with pytest.raises(ValueError, match=case["error"]) as error:
        parse_secret(decode_document(case["text"].encode(), "the file"))
    assert "s3" not in str(error.value)


@pytest.mark.parametrize("case", VECTORS["written"])
def test_file_is_written_as_in_the_vectors(case):
    file_format = "env" if "env" in case else "yaml"
    assert format_secret(case["data"], file_format) == case[file_format]


@pytest.mark.parametrize("data", [*VECTORS["unwritable"], *({"A": value} for value in VECTORS["unportable"])])
def test_name_or_value_that_dotenv_cannot_represent_is_an_error(data):
    with pytest.raises(ValueError, match=r"valid name|would evaluate|not every reader"):
        format_secret(data, "env")


@pytest.mark.integration
def test_random_values_survive_shells_python_dotenv_and_our_reader(tmp_path):
    data = {}
    for index, value in enumerate(generate_values(2000)):
        try:
            format_secret({"A": value}, "env")
        except ValueError:
            continue
        data[f"V{index}"] = value
    assert len(data) > 1400
    text = format_secret(data, "env")
    (tmp_path / "app.env").write_bytes(text.encode())
    assert parse_secret(text)[0] == data
    assert dotenv_values(tmp_path / "app.env") == data
    script = ". ./app.env; printf '%s\\0' " + " ".join(f'"${name}"' for name in data)
    for shell in filter(shutil.which, ("sh", "bash")):
        output = subprocess.check_output([shell, "-ec", script], cwd=tmp_path)
        assert output.decode().split("\0")[:-1] == list(data.values())
    assert not (tmp_path / "executed").exists()


@pytest.mark.parametrize("file_format", ["json", "yaml"])
def test_random_keys_and_values_survive_json_and_yaml(file_format):
    values = generate_values(400)
    data = dict(zip(values, reversed(values), strict=True)) | read_json(
        '{"n": [1.10, 1E5, {"a": null}], "z": "\\u0000"}'
    )
    assert write_json(parse_secret(format_secret(data, file_format), f"a.{file_format}")[0]) == write_json(data)


def test_deeply_nested_yaml_is_rejected():
    with pytest.raises(ValueError, match="at most 128 levels"):
        parse_secret("a: " + "[" * 200 + "]" * 200)


@pytest.mark.parametrize(
    "name",
    ["../x", "a/./b", "..\\x", "C:x", "C:/x", "nul", "COM1.txt/x", ".git/config", "a.env/b", "a /b.", "%2F", "a\nb"],
)
def test_file_name_is_safe_on_windows_and_reversible(name):
    segments = encode_file_path(name, "env")
    path = PureWindowsPath(*segments)
    assert (path.parts, path.drive) == (tuple(segments), "")
    for segment in segments:
        assert segment.isprintable()
        assert segment.strip(". ") == segment
        assert segment.partition(".")[0].lower() not in {"nul", "com1"}
    assert not any(segment.endswith(".env") for segment in segments[:-1])
    if name not in {"../x", "a/./b"}:
        assert decode_file_path(segments) == name


def test_file_name_cannot_be_the_short_name_of_a_hidden_directory_on_windows():
    assert encode_file_path("VSCODE~1/tasks", "json") == ["VSCODE%7E1", "tasks.json"]


@pytest.mark.parametrize("segments", [["%2E%2E", "a.env"], ["..%2Fa.env"]])
def test_file_name_cannot_lead_out_of_the_folder(segments):
    with pytest.raises(ValueError, match="leads out"):
        decode_file_path(segments)


@pytest.mark.parametrize(("size", "width"), [(49, 64), (64, 64), (80, 64), (64, 76), (128, 76), (64, 60)])
def test_rest_of_a_wrapped_base64_value_never_becomes_a_key(size, width):
    generator = random.Random(size)
    for _ in range(100):
        encoded = base64.b64encode(generator.randbytes(size)).decode()
        with pytest.raises(ValueError, match=r"^Line 2 (is not|looks like)"):
            parse_secret("KEY=" + "\n".join(encoded[start : start + width] for start in range(0, len(encoded), width)))


@pytest.mark.parametrize("value", ["it's", "'quoted'", "a'\\b", "1\n'2'"])
def test_value_that_python_dotenv_wrote_is_read(tmp_path, value):
    set_key(tmp_path / ".env", "A", value)
    assert parse_secret((tmp_path / ".env").read_text()) == ({"A": value}, [])
