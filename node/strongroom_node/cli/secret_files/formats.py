"""Detection of a file's format, and conversion between its text and a secret's data."""

import json
import re
from typing import Any, Final

from strongroom_client.json_text import read_json, write_json
from strongroom_node.cli.secret_files.dotenv import ASSIGNMENT, BLANK_LINE, format_dotenv, parse_dotenv
from strongroom_node.cli.secret_files.kubernetes import is_manifest, parse_manifest
from strongroom_node.cli.secret_files.limits import check_depth
from strongroom_node.cli.secret_files.repeated_keys import reject_repeated_keys

FILE_FORMATS: Final = ("env", "json", "yaml")
# Tools such as `openssl pkcs12` write attributes above the first block.
_PEM_START: Final = re.compile(r"-----BEGIN |Bag Attributes|Certificate:$")
_SECTION: Final = re.compile(r"\s*\[[A-Za-z][\w .-]*\]\s*", re.ASCII)
_COMMENTED_JSON: Final = re.compile(r"\s*/[/*].*(\n|\*/)[ \t]*\{", re.DOTALL)


def parse_secret(text: str, name: str = "", *, is_verbatim: bool = False) -> tuple[dict[str, Any], list[str]]:
    """Parse `.env`, JSON, YAML or PEM text from the file `name`. Return the data and warnings.

    Unless `is_verbatim` is set, a Kubernetes manifest or an API response yields the values in it, and a file without
    keys is an error. Raises ValueError, which never has a value in it.
    """
    text = text.lstrip("\ufeff")  # a tool may have added a second byte-order mark
    data, warnings = _parse_by_content(text, name, is_verbatim=is_verbatim)
    if is_verbatim:
        return data, warnings
    if is_manifest(data):
        data, manifest_warnings = parse_manifest(data)
        warnings += manifest_warnings
    if not data:
        raise ValueError("There are no keys in it.")
    return data, warnings


def _parse_by_content(text: str, name: str, *, is_verbatim: bool) -> tuple[dict[str, Any], list[str]]:
    normalized = re.sub(r"\r\n?", "\n", text).removesuffix("\n") + "\n"
    first_line = next((line for line in normalized.split("\n") if not BLANK_LINE.match(line)), "")
    if _PEM_START.match(first_line) and "\n-----BEGIN " in f"\n{normalized}":
        key = name if re.fullmatch(r"[\w.-]+", name, re.ASCII) else "pem"
        return {key: text}, [f'This is a PEM file. All of it becomes one value, with the key "{key}".']
    if _SECTION.fullmatch(first_line):
        raise ValueError("INI and TOML sections are not supported. Use KEY=value lines, JSON or YAML.")
    if first_line.lstrip().startswith(("{", "[")):
        data = parse_json_object(text)
        return (data, []) if is_verbatim else _unwrap_response(data)
    try:
        return _parse_lines(normalized, first_line, name)
    except ValueError:
        if name.lower().endswith((".json", ".jsonc", ".json5")) or _COMMENTED_JSON.match(normalized):
            parse_json_object(text)  # raises the error in the terms of the intended format
        raise


def _parse_lines(normalized: str, first_line: str, name: str) -> tuple[dict[str, Any], list[str]]:
    looks_like_yaml = not ASSIGNMENT.match(first_line) and re.match(r"---|[^=]*:(\s|$)", first_line)
    if looks_like_yaml or name.lower().endswith((".yaml", ".yml")):
        from strongroom_node.cli.secret_files.yaml_file import parse_yaml  # PyYAML is slow to import

        return parse_yaml(normalized), []
    return parse_dotenv(normalized)


def parse_json_object(text: str) -> dict[str, Any]:
    """Parse a JSON object. Raises ValueError, which never has a value in it."""
    try:
        data = read_json(text)
    except json.JSONDecodeError as error:
        reason = "JSON has no comments" if text.startswith(("//", "/*", "#"), error.pos) else error.msg
        raise ValueError(f"Line {error.lineno}: this is not valid JSON ({reason}, column {error.colno}).") from None
    except RecursionError:
        raise ValueError("The JSON is nested too deeply.") from None
    if not isinstance(data, dict):
        raise ValueError('This must be a JSON object, such as {"key": "value"}.')  # noqa: TRY004  -- invalid input
    check_depth(data)
    reject_repeated_keys(text)
    return data


def _unwrap_response(document: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
    data = document.get("data")
    if not ("request_id" in document and "lease_duration" in document and isinstance(data, dict)):
        return document, []
    is_versioned = isinstance(data.get("data"), dict) and isinstance(data.get("metadata"), dict)
    return data["data"] if is_versioned else data, ["This is an API response. Only its data is used."]


def format_secret(data: dict[str, Any], file_format: str) -> str:
    """Format a secret in one of FILE_FORMATS. Raises ValueError if the format cannot represent a key or a value."""
    if file_format == "env":
        return format_dotenv(data)
    if file_format == "yaml":
        from strongroom_node.cli.secret_files.yaml_file import format_yaml

        return format_yaml(data)
    return write_json(data, "  ") + "\n"
