"""Reading and writing of YAML files. An unquoted value is text unless it is a JSON number, true, false or null."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

import yaml

from strongroom_client.json_text import read_json, write_json
from strongroom_node.cli.secret_files.limits import DEPTH_MAX

_JSON_SCALAR: Final = re.compile(r"true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?", re.ASCII)
_PLAIN_KEY: Final = re.compile(r"(?!(y|n|yes|no|on|off|true|false|null)\Z)[a-z_][\w.-]*", re.ASCII | re.IGNORECASE)
_UNPRINTABLE: Final = re.compile(r"\\.|[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]")


def parse_yaml(text: str) -> dict[str, Any]:
    """Parse one YAML mapping. Raises ValueError, which names a line but never a value."""
    events = (
        event
        for event in yaml.parse(text, Loader=yaml.SafeLoader)
        if isinstance(event, yaml.NodeEvent | yaml.CollectionEndEvent)
    )
    try:
        first_event = next(events, None)
        if first_event is None:
            return {}
        data = _build_value(first_event, events, 1)
        if not isinstance(data, dict):
            raise _build_error(first_event, 'expected "key: value".')
        if (extra_event := next(events, None)) is not None and getattr(extra_event, "value", None) != "":
            raise _build_error(extra_event, "a file may have only one YAML document.")
        if (extra_event := next(events, None)) is not None:
            raise _build_error(extra_event, "a file may have only one YAML document.")
    except yaml.YAMLError as error:  # its message quotes the text
        mark = getattr(error, "problem_mark", None)
        line = mark.line if mark else text.count("\n", 0, getattr(error, "position", 0))
        raise ValueError(
            f"Line {line + 1}: this is not valid YAML. Check the quotes, and indent with spaces."
        ) from None
    return data


def _build_error(event: Any, problem: str) -> ValueError:
    return ValueError(f"Line {event.start_mark.line + 1}: {problem}")


def _build_value(event: Any, events: Iterator[Any], depth: int) -> Any:
    if isinstance(event, yaml.AliasEvent) or event.anchor or event.tag:
        raise _build_error(event, "anchors, aliases and tags are not supported. Quote the value.")
    if isinstance(event, yaml.ScalarEvent):
        return _build_scalar(event)
    if depth > DEPTH_MAX:
        raise _build_error(event, f"a secret has at most {DEPTH_MAX} levels.")
    if isinstance(event, yaml.SequenceStartEvent):
        items = []
        while not isinstance(item_event := next(events), yaml.SequenceEndEvent):
            items.append(_build_value(item_event, events, depth + 1))
        return items
    mapping: dict[str, Any] = {}
    while not isinstance(key_event := next(events), yaml.MappingEndEvent):
        if not isinstance(key_event, yaml.ScalarEvent) or key_event.anchor or key_event.tag:
            raise _build_error(key_event, "a key must be text. Quote a value that starts with a brace.")
        key = _join_surrogates(key_event.value)
        if key in mapping:
            raise _build_error(key_event, f'the key "{key}" appears twice.')
        value_event = next(events)
        is_flow = event.flow_style and isinstance(value_event, yaml.ScalarEvent)
        if is_flow and not value_event.style and not value_event.value:  # "{abc}" is more likely a password
            raise _build_error(key_event, "a key has no value. Quote a value that starts with a brace.")
        mapping[key] = _build_value(value_event, events, depth + 1)
    return mapping


def _build_scalar(event: Any) -> Any:
    if event.style:
        return _join_surrogates(event.value)
    if event.end_mark.line > event.start_mark.line:  # usually a wrongly indented line, which YAML would append
        raise ValueError(f"Line {event.end_mark.line + 1}: a value with several lines needs quotes or |.")
    if event.value in {"", "~"}:
        return None
    return read_json(event.value) if _JSON_SCALAR.fullmatch(event.value) else event.value


def _join_surrogates(text: str) -> str:
    """Combine the two escapes that JSON has for a character such as an emoji, which PyYAML leaves apart."""
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")


def format_yaml(data: Mapping[str, Any]) -> str:
    """Format YAML in which every value is JSON, so that no text can become a number, a tag or another key."""
    return "".join(
        f"{key if _PLAIN_KEY.fullmatch(key) else _quote_json(key)}: {_quote_json(value)}\n"
        for key, value in data.items()
    )


def _quote_json(value: Any) -> str:
    return _UNPRINTABLE.sub(_escape_character, write_json(value))


def _escape_character(match: re.Match[str]) -> str:
    text = {"\\b": "\b", "\\f": "\f"}.get(match[0], match[0])
    return f"\\u{ord(text):04x}" if len(text) == 1 else text
