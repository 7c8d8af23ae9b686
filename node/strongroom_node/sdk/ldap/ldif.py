"""The parser of LDIF change records (RFC 2849). Error messages name a line and never quote a value."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from strongroom_node.sdk.ldap.connection import Modification, ModifyOperation
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64

_LINE: Final = re.compile(r"([A-Za-z0-9][A-Za-z0-9.;_-]{0,255}):([:<]?) *(.*)", re.DOTALL)
_SEPARATOR: Final = "-"


class LDIFInvalid(ValueError):
    """The text is not LDIF, or uses a part of LDIF that is not supported."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")


@dataclass(frozen=True, slots=True)
class AddRecord:
    """The creation of an entry."""

    dn: str
    attributes: Mapping[str, list[bytes]] = field(repr=False)


@dataclass(frozen=True, slots=True)
class ModifyRecord:
    """Changes to an entry's attributes."""

    dn: str
    modifications: tuple[Modification, ...]


@dataclass(frozen=True, slots=True)
class DeleteRecord:
    """The deletion of an entry."""

    dn: str


ChangeRecord = AddRecord | ModifyRecord | DeleteRecord


class _Line(NamedTuple):
    number: int
    name: str
    value: bytes

    @property
    def keyword(self) -> str:
        return self.name.lower()

    @property
    def lowercase_value(self) -> str:
        return self.value.decode("ascii", "replace").strip().lower()


def parse_ldif(text: str) -> list[ChangeRecord]:
    """Parse LDIF. A record without `changetype` adds an entry. Raises LDIFInvalid."""
    blocks: list[list[_Line]] = [[]]
    for number, line in _unfold_lines(text.removeprefix("\ufeff")):
        if not line:
            blocks.append([])
        elif not line.startswith("#"):
            blocks[-1].append(_parse_line(number, line))
    first_block = next((block for block in blocks if block), [])
    if first_block and (first_block[0].keyword, first_block[0].lowercase_value) == ("version", "1"):
        del first_block[0]
    return [_parse_record(block) for block in blocks if block]


def _unfold_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each logical line with the number of its first physical line. A line of only spaces counts as empty."""
    first_line_number, parts = 0, [""]
    for number, line in enumerate(re.split(r"\r?\n", text), 1):
        if line.startswith(" ") and line.strip() and parts[0]:
            parts.append(line[1:])
        else:
            yield first_line_number, "".join(parts)
            first_line_number, parts = number, [line if line.strip() else ""]
    yield first_line_number, "".join(parts)


def _parse_line(number: int, line: str) -> _Line:
    if line.rstrip() == _SEPARATOR:
        return _Line(number, _SEPARATOR, b"")
    match = _LINE.fullmatch(line)
    if match is None:
        raise LDIFInvalid(number, 'expected "attribute: value"')
    name, encoding, value = match.groups()
    if encoding == "<":
        raise LDIFInvalid(number, "values from URLs are not supported, because they would read the server's files")
    try:
        return _Line(number, name, decode_base64(value.strip()) if encoding else value.encode())
    except Base64Invalid, UnicodeError:
        raise LDIFInvalid(number, 'expected UTF-8 after ":", or base64 after "::"') from None


def _parse_record(lines: list[_Line]) -> ChangeRecord:
    head, *body = lines
    if head.keyword != "dn" or not head.value:
        raise LDIFInvalid(head.number, 'a record must start with "dn:" and a name')
    try:
        dn = head.value.decode()
    except UnicodeError:
        raise LDIFInvalid(head.number, "the DN is not UTF-8") from None
    if body and body[0].keyword == "control":
        raise LDIFInvalid(body[0].number, "controls are not supported")
    change_type = body.pop(0).lowercase_value if body and body[0].keyword == "changetype" else "add"
    if misplaced := [line for line in body if line.keyword in {"dn", "changetype"}]:
        raise LDIFInvalid(
            misplaced[0].number,
            'records must be separated by an empty line, and "changetype" must directly follow "dn"',
        )
    if change_type not in {"add", "modify", "delete"}:
        raise LDIFInvalid(lines[1].number, "changetype must be add, modify or delete")
    while body and body[-1].name == _SEPARATOR:
        body.pop()
    if bool(body) == (change_type == "delete"):
        raise LDIFInvalid(
            head.number, f"a record of changetype {change_type} {'must not have' if body else 'must have'} attributes"
        )
    if change_type == "delete":
        return DeleteRecord(dn)
    return (
        AddRecord(dn, _collect_attributes(body))
        if change_type == "add"
        else ModifyRecord(dn, _parse_modifications(body))
    )


def _collect_attributes(lines: list[_Line]) -> dict[str, list[bytes]]:
    """Group values by case-insensitive attribute name, because an LDAP server rejects a repeated attribute."""
    spellings: dict[str, str] = {}
    attributes: dict[str, list[bytes]] = {}
    for line in lines:
        if line.name == _SEPARATOR:
            raise LDIFInvalid(line.number, '"-" is valid only with changetype modify')
        attributes.setdefault(spellings.setdefault(line.keyword, line.name), []).append(line.value)
    return attributes


def _parse_modifications(lines: list[_Line]) -> tuple[Modification, ...]:
    groups: list[list[_Line]] = [[]]
    for line in lines:
        if line.name == _SEPARATOR:
            groups.append([])
        else:
            groups[-1].append(line)
    return tuple(_parse_modification(*group) for group in groups if group)


def _parse_modification(head: _Line, *values: _Line) -> Modification:
    operation = ModifyOperation.__members__.get(head.name.upper())
    if operation is None or not _LINE.fullmatch(f"{head.lowercase_value}:"):
        raise LDIFInvalid(head.number, 'expected "add:", "delete:", "replace:" or "increment:" and an attribute')
    for line in values:
        if line.keyword != head.lowercase_value:
            raise LDIFInvalid(line.number, 'expected a value of the modified attribute, or "-"')
    return Modification(operation, head.value.decode().strip(), tuple(line.value for line in values))
