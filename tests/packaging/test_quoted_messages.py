"""Every message that the manual or a runbook quotes exists in the source.

A quotation is a phrase in backticks or double quotes, or a pattern of `journalctl -g`. It is not checked if it is a
command or code. Write `...` for a variable part.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
PACKAGES = (
    "node/strongroom_node",
    "cluster/strongroom_cluster",
    "storage/strongroom_storage",
    "client/strongroom_client",
)
PROGRAMS = "strongroom vault bao make pip python go systemctl runuser openssl chown mv nc sh docker kubectl helm promtool patronictl await async"
FOREIGN_MESSAGES = {
    "changed its IP": "HAProxy",
    "host not found in upstream": "nginx",
    "Hostname mismatch": "OpenSSL",
    "SSL handshake failure": "HAProxy",
    "Access denied": "MySQL",
    "Watchdog timeout": "systemd",
    "no Identity Entity found": "the Vault provider for Terraform",
}
CODE = re.compile(
    r"""
      [{}=|<>\[\]$*]          # a template, a setting or a pattern
    | (?:^|\s)-               # a flag
    | ^[A-Z]{3,}\b            # SQL, or an HTTP method
    | ^[\w.]+\(               # a call
    | ^\w+:\s(?:true|false)$  # a field with its value
    | ^\w+-[\w-]+:?\s         # a header with its value
    | ^\w+\s\S*/\S+$          # an operation with its path
    | ^\S+\s"[^"]+"$          # a block with its label
    """,
    re.VERBOSE,
)


def read_source_texts() -> str:
    """Return the source without docstrings and comments, and with adjacent string literals joined."""
    paths = [path for package in PACKAGES for path in (PROJECT / package).rglob("*") if path.suffix in {".py", ".js"}]
    source = "\n".join(path.read_text() for path in paths)
    source = re.sub(r'\n *(?:"""(?s:.*?)"""|# .*|// .*)', "", source)
    return re.sub(r"[\"']\n *f?[\"']", "", source).replace('\\"', '"')


def list_command_prefixes() -> tuple[str, ...]:
    """Return the beginnings of commands: another program's name, or a subcommand with or without its parents."""
    headings = re.findall(r"(?m)^### (.+)$", (PROJECT / "docs/reference/cli.md").read_text())
    subcommands = {" ".join(words[start:]) for words in map(str.split, headings) for start in range(len(words) - 1)}
    return tuple(f"{name} " for name in (*PROGRAMS.split(), *subcommands))


def list_quotations(text: str, command_prefixes: tuple[str, ...]) -> Iterator[str]:
    for pattern in re.findall(r"journalctl [^\n`]*-g '([^']+)'", text):
        yield from pattern.split("|")
    prose = re.sub(r"(?m)^ *```(?s:.*?)^ *```|^    .*", "", text)
    for in_backticks, in_quotes in re.findall(r'`([^`\n]+)`|"([^"\n]+)"', prose):
        phrase = in_backticks or in_quotes
        if " " in phrase and not CODE.search(phrase) and not f"{phrase} ".startswith(command_prefixes):
            yield phrase


def is_in_source(quotation: str, source: str) -> bool:
    """Return whether one line of the source has the fixed parts of a quotation, in order."""
    parts = [part.strip(' "') for part in re.split(r"\.\.\.|…", quotation)]
    return re.search(".*".join(re.escape(part) for part in parts if part), source) is not None


@pytest.mark.integration
def test_every_quoted_message_exists_in_the_source() -> None:
    source, prefixes = read_source_texts(), list_command_prefixes()
    pages = [
        page for name in ("docs", "deploy") for page in (PROJECT / name).rglob("*.md") if page.parent.name != "design"
    ]
    missing = [
        f"{page.relative_to(PROJECT)}: {quotation}"
        for page in sorted(pages)
        if not (text := page.read_text()).startswith("<!-- Generated")
        for quotation in set(list_quotations(text, prefixes)) - FOREIGN_MESSAGES.keys()
        if not is_in_source(quotation, source)
    ]
    assert not missing, "quote the current text, or link to the page:\n" + "\n".join(missing)


def test_messages_are_checked_but_commands_and_settings_are_not() -> None:
    text = "Run `kv get x` with `ui = true`. See `disk full` or \"no space\".\n```\njournalctl -g 'a b|c'\n```\n"
    assert list(list_quotations(text, ("kv get ",))) == ["a b", "c", "disk full", "no space"]


def test_variable_part_matches_only_within_one_message() -> None:
    assert is_in_source("entry ... is missing", 'f"entry {index} is missing"')
    assert not is_in_source("entry ... is missing", '"entry added"\n"key is missing"')
