"""YAML output like that of Go's library: sorted keys, double quotes where needed, multiline strings as blocks."""

import re
from typing import Any, Final

import yaml

from strongroom_client.json_text import Number

_STRING_TAG: Final = "tag:yaml.org,2002:str"
_FLOAT_TAG: Final = "tag:yaml.org,2002:float"
# Numbers in YAML 1.2 and in Go's parser that PyYAML, which follows YAML 1.1, treats as strings: 6E7, 0o17.
_NUMBER: Final = re.compile(
    r"[-+]?(0[bB][01]+|0[oO][0-7]+|0[xX][0-9a-fA-F]+|(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?)", re.ASCII
)


class _Dumper(yaml.CSafeDumper):
    """A dumper that emits only safe types and no aliases. Like Go's, it escapes characters such as emoji."""

    def ignore_aliases(self, data: Any) -> bool:
        """Disable aliases, so that every value is written in full."""
        del data
        return True


def _represent_string(dumper: _Dumper, text: str) -> yaml.ScalarNode:
    # As in JSON output. Only a local name can have a lone surrogate, because the server accepts none.
    text = text.encode(errors="replace").decode()
    if "\n" in text:
        return dumper.represent_scalar(_STRING_TAG, text, style="|")
    return dumper.represent_scalar(_STRING_TAG, text, style=None if _is_unambiguous_string(dumper, text) else '"')


def _is_unambiguous_string(dumper: _Dumper, text: str) -> bool:
    """Return whether all parsers read an unquoted word as a string.

    For example, y and n are booleans in YAML 1.1, and 6E7 is a number in YAML 1.2.
    """
    if text in {"y", "n", "Y", "N", ""} or _NUMBER.fullmatch(text.replace("_", "")):
        return False
    return _resolve_tag(dumper, text) == _STRING_TAG


def _resolve_tag(dumper: _Dumper, text: str) -> str:
    """Return the YAML 1.1 tag of an unquoted word."""
    return str(dumper.resolve(yaml.ScalarNode, text, (True, False)))


def _represent_number(dumper: _Dumper, number: Number) -> yaml.ScalarNode:
    """Keep a number's notation if all parsers read it as a number; 1E5 is a string in YAML 1.1."""
    if _resolve_tag(dumper, number.text) == _FLOAT_TAG:
        return dumper.represent_scalar(_FLOAT_TAG, number.text)
    return dumper.represent_float(float(number))


_Dumper.add_representer(str, _represent_string)
_Dumper.add_representer(type(None), lambda dumper, _: dumper.represent_scalar("tag:yaml.org,2002:null", "null"))
_Dumper.add_representer(Number, _represent_number)


def dump_yaml(value: Any) -> str:
    """Serialize a value as YAML."""
    return yaml.dump(value, Dumper=_Dumper, default_flow_style=False, allow_unicode=True, width=1_000_000)
