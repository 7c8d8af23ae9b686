"""The templates of tests/vectors/templates.txt, and the secrets, variables and files that they read."""

import json
import re
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path

from support.servers.server import Server

ENVIRONMENT = {"STAGE": "prod", "EMPTY": "", "TZ": "UTC"}
INPUT_FILES = {"input.txt": " from a file\n"}

APP = {"user": "wendy", "password": 's3cr3t"$x', "api-key": "k-123"}
AWKWARD_STRINGS = [
    *("", " ", "yes", "N", "off", "~", "null", "<<", "=", "12", "012", "089", "0x1F", "0o7", "1_000", "1e3", "1.", ".5"),
    *(".inf", "1:30", "1:60", "2026-01-02", "2026-13-02", "2026-01-02T03:04:05Z", "2026-01-02 03:04", "1.2.3", "+", "-"),
    *("- a", "-a", "a: b", "a:b", "a:", "a #b", "a#b", "#a", "? a", "*a", "&a", "!a", "|", ">", "%a", "@a", "`a", "[a]"),
    *("it's", "'q'", '"q"', "a,b", "---", "...", " lead", "trail ", "tab\there", "é", "\U0001f600", "\x01", "\x85", "\ufeff"),
    *("a\nb", "a\nb\n", "a\n\n", "\n", " a\nb", "a \nb", "a\n b", "a\r\nb", "a\u2028b", "x" * 100, "9" * 30),
    *("word " * 30 + "end", "it's: " + "word " * 30, "\t" + "two  spaces " * 12),
]  # fmt: skip
AWKWARD_KEYS = ["a10", "a2", "a02", "A", "_", "10", "9", "100", "109", "é", "y", "", "a b", "k" * 129, "a\nb", "a-b"]  # fmt: skip
TYPES = {
    "int": 42, "zero": 0, "big": 123456789012345678901234567890, "float": 1.5, "yes": True, "no": False, "null": None,
    "text": "<é>", "blank": "", "list": [1, "two", {"three": 3}], "strings": ["x", "y"], "none": [], "empty": {},
    "nested": {"deep": {"x": "found"}, "nothing": None},
}  # fmt: skip
YAML_DOCUMENT = """\
base: &base {host: db, port: 0x10}
copy: {<<: *base, port: "5432"}
7: [yes, ~, 1e3, 2026-01-02, !!str 1, 0o7, 1_0, 1:30, !!binary aGk=, 'no']
text: >
  folded
  lines
"""
REQUESTS = [
    ("sys/mounts/v1", {"type": "kv", "options": {"version": "1"}}),
    ("sys/mounts/team/kv", {"type": "kv", "options": {"version": "2"}}),
    ("sys/mounts/transit", {"type": "transit"}),
    ("sys/mounts/pki", {"type": "pki"}),
    ("transit/keys/key", {}),
    ("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec", "ttl": "48h"}),
    ("pki/roles/web", {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "ec"}),
    ("secret/data/app", {"data": {"user": "app", "password": "first"}}),
    ("secret/data/app", {"data": {"user": "app", "password": "p@ss w/ord&é", "port": 5432}}),
    ("secret/data/team/web", {"data": {"name": "web"}}),
    ("team/kv/data/db", {"data": {"name": "orders"}}),
    ("v1/app", APP),
    ("v1/prod", {"url": "https://prod.example.com"}),
    ("v1/pointer", {"path": "v1/app"}),
    ("v1/users/bo", {"mail": "bo@example.com"}),
    ("v1/users/al", {"mail": "al@example.com"}),
    ("v1/types", TYPES),
    ("v1/awkward", {"strings": AWKWARD_STRINGS, "keys": {key: [{"a": [1]}] for key in AWKWARD_KEYS}}),
    ("v1/documents", {"json": '{"name": "n", "count": 2500000, "tags": ["t", 0.1]}', "yaml": YAML_DOCUMENT}),
]


@dataclass(frozen=True)
class Case:
    """A template, the other settings of its block, and the error that it must cause."""

    name: str
    text: str
    settings: dict = field(default_factory=dict)
    error: str = ""


def load_cases() -> list[Case]:
    text = (Path(__file__).parents[2] / "vectors" / "templates.txt").read_text().removesuffix("\n")
    parts = iter(re.split(r"\n=== (\S+)(.*)\n(?:!!! (.*)\n)?", text)[1:])
    return [
        Case(name, body, json.loads(settings or "{}"), error or "")
        for name, settings, error, body in zip(parts, parts, parts, parts, strict=True)
    ]


def write_secrets(server: Server) -> None:
    """Fill a new development server."""
    for path, body in REQUESTS:
        url, headers = f"{server.address}/v1/{path}", {"X-Vault-Token": server.token}
        urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers)).close()
