"""Read key shares from the forms in which people store them: a list, or the saved output of `operator init`."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.streams import Streams

_FIELDS: Final = (
    *("unseal_keys_b64", "unseal_keys_hex", "recovery_keys_b64", "recovery_keys_hex"),  # the CLI's
    *("keys_base64", "keys", "recovery_keys_base64", "recovery_keys"),  # the API's
)
"""The fields that hold shares. An output has the same shares in two encodings, so only the first counts."""
_TERMINAL_COLOR: Final = re.compile(r"\x1b\[[0-9;]{0,20}m")
_COMMENT_OR_FENCE: Final = re.compile(r"\s*(?:#|// |```\w{0,10}\s*$)")
_LABELED_SHARE: Final = re.compile(
    r"(?im)^[ \t]*(?:(?:unseal|recovery) )?key [0-9]+(?: fingerprint: \w+; value)?:[ \t]*(\S+)"
)
_YAML_LIST: Final = re.compile(r"(?m)^(\w+):[ \t]*\n((?:[ \t]*- .*\n)+)")
_COMMENT_OR_URL: Final = re.compile(r"#.*|://\S*")
_VARIABLE_NAME: Final = re.compile(r"^\w+=(?=[^=])")
_TOKEN: Final = re.compile(r"(?:hv)?[sbr]\.|[0-9a-f]{8}-[0-9a-f]{4}-")
_LABEL_CHARACTERS_MAX: Final = 30
"""A share has at least 43 characters. A word that is a little shorter is a mistyped share, and must be reported."""
_ENCRYPTED_CHARACTERS_MIN: Final = 160
"""A share has at most 66 characters, in hexadecimal; a PGP message that contains one has over 160."""


def parse_key_shares(text: str) -> list[str]:
    """Return the shares in a text, without checking their encoding. Raises UsageFailed, which never quotes the text."""
    lines = _TERMINAL_COLOR.sub("", text).splitlines()
    text = "\n".join(line for line in lines if not _COMMENT_OR_FENCE.match(line)).strip() + "\n"
    yaml_lists = {name: _split_list(items) for name, items in _YAML_LIST.findall(text) if name in _FIELDS}
    if text.startswith("{"):
        shares = _select_shares(_decode_object(text))
    elif yaml_lists:
        shares = _select_shares(yaml_lists)
    else:
        shares = _split_list("\n".join(_LABELED_SHARE.findall(text)) or text)
    if "-----BEGIN PGP" in text or any(len(share) >= _ENCRYPTED_CHARACTERS_MIN for share in shares):
        raise UsageFailed(
            "Standard input is too long for a key share. If the shares are encrypted with PGP, decrypt each one"
            ' first: "base64 -d | gpg -dq"'
        )
    return shares


def resolve_key_share(streams: Streams, argument: str) -> str:
    """Return the argument, or the only share in standard input if the argument is "-". Raises UsageFailed."""
    if argument != "-":
        return argument
    shares = parse_key_shares(streams.read_text())
    if len(shares) > 1:
        raise UsageFailed(f"Standard input has {len(shares)} key shares, but this command takes one at a time")
    return "".join(shares)


def _decode_object(text: str) -> Mapping[str, Any]:
    try:
        document: dict[str, Any] = json.loads(text)
    except ValueError, RecursionError:
        raise UsageFailed("Standard input starts like JSON, but is not valid JSON") from None
    return document["data"] if isinstance(document.get("data"), dict) else document


def _select_shares(fields: Mapping[str, Any]) -> list[str]:
    for name in _FIELDS:
        if (shares := fields.get(name)) and isinstance(shares, list):
            return [str(share) for share in shares]
    raise UsageFailed('Standard input has no key shares in "unseal_keys_b64", "recovery_keys_b64" or "keys"')


def _split_list(text: str) -> list[str]:
    """Return the shares of a list, which may have comments, quotes, labels, bullets, variable names and a token."""
    shares = []
    for line in text.splitlines():
        words = re.findall(r"""[^\s,;:|"'`“”\[\]]+""", _COMMENT_OR_URL.sub("", line))
        values = [_VARIABLE_NAME.sub("", word) for word in words]
        is_lone_word = len(words) == 1 and ":" not in line and words[0][0] not in "-="
        shares += [
            value
            for value in values
            if (is_lone_word or len(value) > _LABEL_CHARACTERS_MAX) and not _TOKEN.match(value)
        ]
    return shares
