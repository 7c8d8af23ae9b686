"""Parsing of `key=value` arguments, with values from the command line, files or standard input."""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

from strongroom_client.decoding import decode_document, decode_value
from strongroom_client.json_text import read_json
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.repeated_keys import reject_repeated_keys
from strongroom_node.cli.streams import STDIN_LABEL, Streams, read_file

_PARSE_ERROR: Final = "Failed to parse K=V data"
_VALUE_WARNING: Final = 'WARNING! The value of "{key}" {problem}, which is kept as part of it. To remove it: {remedy}'
_FORMATS_HINT: Final = "The input may be JSON, .env, YAML or PEM. To store a file as one value, use KEY=@FILE."
_MANIFEST_WARNING: Final = (
    'WARNING! The fields of this Kubernetes manifest become the keys. To store its values, use "kv import".'
)
_SSH_KEY: Final = re.compile(r"(ssh|ecdsa|sk)-\S+ AAAA")
_SOURCE_CODE_KEY: Final = re.compile(r"\w+_statements|policy|policy_document")
_SOURCE_CODE_START: Final = re.compile(r'\s*(\{\s*"|\[\s*[{"]|path\s+"|(ALTER|CREATE|DROP|GRANT|REVOKE) [A-Z]+ )')
"""The start of JSON, a policy or SQL."""
_BASE64_HINT: Final = "{reason}, or send it as base64: base64 -w0 {file} | strongroom ... {key}=-"
_BASE64_LINE: Final = re.compile(r"(?![\da-fA-F]+$)(?:[\w+/-]{60}|[\w+/-]{64}|[\w+/-]{76})", re.ASCII)
"""A full line of base64, base64url or base32. Encoders wrap their output after 60, 64 or 76 characters."""
_BASE64_CONTINUATION: Final = re.compile(r"(?=(?:.{4}){1,19}$)[\w+/-]+(?:==+|[AEIMQUYcgkosw048]=)?", re.ASCII)
"""One more line. The bits before the padding are zero."""
_EMPTY_PAIR: Final = re.compile(r"(?:[A-Z\d]+(?:[_-][A-Z\d]+)+|[a-z\d]+(?:[_-][a-z\d]+)+)=", re.ASCII)
"""A name such as `API_KEY=`, which is hardly the end of base64url."""
_SPLIT_VALUE_MESSAGE: Final = (
    'the value of "{key}" looks like base64 that the shell split into several arguments. Quote it: {key}="$(...)". '
    "If the next argument is a key with an empty value, put that one first"
)
_FILE_KEY_MESSAGE: Final = (
    '"{key}" is in a file and in an argument, so its value would be a list of both. Remove one of them'
)
_ARGUMENT_KEY_MESSAGE: Final = (
    '"{key}" is in an argument and in a file after it, whose value would replace the argument\'s. Remove one of them'
)


def parse_data(arguments: Sequence[str], streams: Streams, *, is_secret: bool = False) -> dict[str, Any]:
    r"""Parse `k=v`, `k=@file`, `k=-`, `k=\@text`, `@file.json` and `-` into a dict. A repeated key yields a list.

    With `is_secret`, `@file` and `-` may also be `.env`, YAML or PEM.

    Invisible characters in a value from a file cause a warning on standard error. Raises UsageFailed with Vault's
    wording, which quotes the argument but never a file's contents.
    """
    _check_split_base64(arguments)
    data: dict[str, Any] = {}
    file_keys: set[str] = set()
    argument_keys: set[str] = set()
    stdin_arguments = [argument for argument in arguments if argument == "-" or argument.partition("=")[2] == "-"]
    for argument in filter(None, arguments):  # a script's "$MORE" may expand to an empty string
        try:
            if argument in stdin_arguments[1:]:
                raise ValueError("standard input can be read only once")  # noqa: TRY301  -- reported like the rest
            if argument == "-" or argument.startswith("@"):
                document = _parse_document(argument, streams, is_secret=is_secret)
                for key, value in document.items():
                    if key in argument_keys and data[key] != value:
                        raise UsageFailed(f"{_PARSE_ERROR}: {_ARGUMENT_KEY_MESSAGE.format(key=escape_controls(key))}")
                data |= document
                file_keys |= {key for key, value in document.items() if not isinstance(value, list)}
            elif is_secret and (key := argument.partition("=")[0]) in file_keys:
                raise UsageFailed(f"{_PARSE_ERROR}: {_FILE_KEY_MESSAGE.format(key=escape_controls(key))}")
            else:
                _add_pair(data, argument, streams)
                argument_keys.add(argument.partition("=")[0])
        except ValueError as error:
            raise UsageFailed(f'{_PARSE_ERROR}: invalid key/value pair "{argument}": {error}') from error
    return data


def parse_strings(arguments: Sequence[str], streams: Streams) -> dict[str, str]:
    """Parse like `parse_data`, but require every value to be a string. Raises UsageFailed."""
    data = parse_data(arguments, streams)
    for key, value in data.items():
        if not isinstance(value, str):
            raise UsageFailed(f'{_PARSE_ERROR}: the value of "{key}" is not a string')
    return data


def _check_split_base64(arguments: Sequence[str]) -> None:
    """Reject an unquoted `key=$(base64 FILE)`, of which only the first line would be the value. Raises UsageFailed.

    A padded last line would become a key with an empty value, and so reach the audit log in plaintext.
    """
    for argument, following in pairwise(arguments):
        key, _, value = argument.partition("=")
        if (
            _BASE64_LINE.fullmatch(value)
            and _BASE64_CONTINUATION.fullmatch(following)
            and not _EMPTY_PAIR.fullmatch(following)
        ):
            raise UsageFailed(f"{_PARSE_ERROR}: {_SPLIT_VALUE_MESSAGE.format(key=escape_controls(key))}")


def _parse_document(argument: str, streams: Streams, *, is_secret: bool) -> dict[str, Any]:
    path = argument[1:]
    content = streams.read_bytes() if argument == "-" else _read_input_file(path)
    text = decode_document(content, path or STDIN_LABEL)
    if not text.strip():  # usually the command that should have written it has failed
        raise ValueError(f"{path or STDIN_LABEL} is blank")
    is_json = text.lstrip()[:1] in {"{", "["} or path.lower().endswith(".json")
    if is_secret and not is_json:
        return _parse_secret_file(text, path, streams)
    data = _parse_json(text)
    if is_secret and data.get("kind") == "Secret" and "apiVersion" in data:
        streams.print_stderr(_MANIFEST_WARNING)
    return data


def _add_pair(data: dict[str, Any], argument: str, streams: Streams) -> None:
    key, equals, value = argument.partition("=")
    if not equals:
        raise ValueError("format must be key=value")
    if value == "-":
        value = _decode_input_value(key, streams.read_bytes(), "", streams)
    elif value.startswith("@"):
        value = _decode_input_value(key, _read_input_file(value[1:]), value[1:], streams)
    elif value.startswith("\\@"):
        value = value[1:]
    if key not in data:
        data[key] = value
    elif isinstance(data[key], list):
        data[key].append(value)
    else:
        data[key] = [data[key], value]


def _parse_secret_file(text: str, path: str, streams: Streams) -> dict[str, Any]:
    from pathlib import PurePath

    from strongroom_node.cli.secret_files.formats import parse_secret  # most commands never need it

    name = PurePath(path).name
    try:
        data, warnings = parse_secret(text, name)
    except ValueError as error:
        raise ValueError(f"{escape_controls(str(error))} {_FORMATS_HINT}") from error
    # A password in base64 looks like an assignment, and would be stored as the name of a key.
    if list(data.values()) in ([""], ["="]) and not name.lower().endswith((".env", ".yaml", ".yml")):
        raise ValueError(f"This looks like a single value. {_FORMATS_HINT}")
    for warning in warnings:
        streams.print_stderr(escape_controls(f"WARNING! {path or STDIN_LABEL}: {warning}"))
    return data


def _read_input_file(path: str) -> bytes:
    try:
        return read_file(path)
    except ValueError as error:
        raise ValueError(f"error reading file: {error}") from error


def _decode_input_value(key: str, content: bytes, path: str, streams: Streams) -> str:
    """Decode a value byte for byte, and warn about invisible characters. `path` is empty for standard input."""
    try:
        value = decode_value(content, path or STDIN_LABEL)
    except ValueError as error:
        raise ValueError(_BASE64_HINT.format(reason=error, file=path or "FILE", key=key)) from error
    if not value.lstrip("\ufeff").strip():  # usually the command that should have written it has failed
        raise ValueError(f"{path or STDIN_LABEL} is blank. To send an empty value, write {key}=")
    if value.startswith("\ufeff"):
        remedy = "save the text without it."
        streams.print_stderr(_VALUE_WARNING.format(key=key, problem="begins with a byte-order mark", remedy=remedy))
    if "\x00" in value:
        remedy = "save text as UTF-8; send other data as base64."
        streams.print_stderr(_VALUE_WARNING.format(key=key, problem="contains a NUL byte", remedy=remedy))
    # A trailing newline is normal for multiline values such as PEM, for OpenSSH public keys, and for source code.
    is_document = _SSH_KEY.match(value) or _SOURCE_CODE_KEY.fullmatch(key) or _SOURCE_CODE_START.match(value)
    if value.endswith("\n") and value.count("\n") == 1 and not is_document:
        remedy = f"tr -d '\\r\\n' < {path or 'FILE'} | strongroom ... {key}=-"
        streams.print_stderr(_VALUE_WARNING.format(key=key, problem="ends with a newline", remedy=remedy))
    return value


def _parse_json(text: str) -> dict[str, Any]:
    try:
        value = read_json(text)
    except RecursionError as error:
        raise ValueError(f"invalid character '{text.lstrip()[:1]}': the JSON is nested too deeply") from error
    except ValueError as error:
        raise ValueError(_describe_json_error(text, error)) from error
    if not isinstance(value, dict):
        raise ValueError("the JSON is not an object")  # noqa: TRY004  -- one error type for input
    reject_repeated_keys(text)
    return value


def _describe_json_error(text: str, error: ValueError) -> str:
    """Describe a JSON error: in Go's wording if the input is not JSON at all, otherwise with line and column."""
    position = getattr(error, "pos", None)
    if position is None:
        return str(error)
    if not text[:position].strip():
        return f"invalid character '{text[position : position + 1]}' looking for beginning of value"
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    return f"line {line}, column {column}: {getattr(error, 'msg', error)}"
