"""One connection to an LDAP server: sends requests and reads responses, each with a timeout."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final

from strongroom_node.sdk.ldap.ber import (
    ENUMERATED,
    OCTETS,
    SEQUENCE,
    SET,
    BERInvalid,
    decode_elements,
    encode_boolean,
    encode_element,
    encode_integer,
    find_span,
)

MESSAGE_BYTES_MAX: Final = 1 << 20
"""Maximum size of one response. Searches request only one or two attributes per entry."""

ENTRIES_MAX: Final = 10_000
"""Maximum entries of one search. Active Directory limits a user to 1015 groups."""

_ANY_ENTRY_FILTER: Final = encode_element(0x87, b"objectClass")
_START_TLS: Final = b"1.3.6.1.4.1.1466.20037"
_PASSWORD_MODIFY: Final = b"1.3.6.1.4.1.4203.1.11.1"
_PAGED_RESULTS: Final = b"1.2.840.113556.1.4.319"

_BIND, _UNBIND, _SEARCH, _MODIFY, _EXTENDED = 0x60, b"\x42\x00", 0x63, 0x66, 0x77
_BIND_RESPONSE, _ENTRY, _SEARCH_DONE, _REFERENCE, _MODIFY_RESPONSE, _EXTENDED_RESPONSE = (
    0x61,
    0x64,
    0x65,
    0x73,
    0x67,
    0x78,
)
_ADD, _ADD_RESPONSE, _DELETE, _DELETE_RESPONSE = 0x68, 0x69, 0x4A, 0x6B
_CONTROLS: Final = 0xA0


class DirectoryFailed(Exception):
    """The directory is unreachable, or its response is malformed. The message contains no secret."""


class DirectoryDisconnected(DirectoryFailed):
    """The connection closed before a response arrived."""


class DirectoryErrorResult(DirectoryFailed):
    """The directory returned an error result code (RFC 4511, appendix A).

    `diagnostic` is the server's own text. It is not part of the message, because it may quote the request.
    """

    def __init__(self, code: int, diagnostic: str = "") -> None:
        super().__init__(f"LDAP result code {code}")
        self.code = code
        self.diagnostic = diagnostic


class ModifyOperation(IntEnum):
    """What a modification does with its values (RFC 4511, section 4.6; RFC 4525)."""

    ADD = 0
    DELETE = 1
    REPLACE = 2
    INCREMENT = 3


@dataclass(frozen=True, slots=True)
class Modification:
    """One change to an attribute. Without values, DELETE and REPLACE remove the attribute."""

    operation: ModifyOperation
    attribute: str
    values: tuple[bytes, ...] = field(default=(), repr=False)


class Scope(IntEnum):
    """The search scope (RFC 4511, section 4.5.1.2)."""

    BASE = 0
    SUBTREE = 2


@dataclass(frozen=True, slots=True)
class Search:
    """A search request. `filter` is encoded (`filters.encode`); `page_size` 0 disables paging."""

    base: str
    filter: bytes
    attributes: Sequence[str]
    scope: Scope = Scope.SUBTREE
    aliases: int = 0
    """When aliases are dereferenced: 0 never, 1 below the base, 2 for the base, 3 always."""
    entries_max: int = 0
    page_size: int = 0


@dataclass(frozen=True, slots=True)
class Entry:
    """One search result. Attribute names are in lower case."""

    dn: str
    attributes: Mapping[str, list[bytes]] = field(repr=False)
    more: Mapping[str, int] = field(default_factory=dict)
    """For each attribute that the server returned only in part, the index of the first value that is still missing.

    Active Directory returns 1500 values at a time (range retrieval).
    """

    def texts(self, name: str) -> list[str]:
        """Return the values of an attribute as strings."""
        return [value.decode("utf-8", "replace") for value in self.attributes.get(name.lower(), [])]


class _MessageProtocol(asyncio.Protocol):
    """Splits the incoming byte stream into LDAP messages."""

    def __init__(self) -> None:
        self.buffer = bytearray()
        self.is_closed = False
        self._received_event = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        self.buffer += data
        self._received_event.set()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 -- the protocol's signature
        self.is_closed = True
        self._received_event.set()

    def require_no_pending_data(self) -> None:
        """Raise DirectoryFailed if data follows the StartTLS response: it would be mistaken for TLS-protected data."""
        if self.buffer:
            raise DirectoryFailed("the directory sent unexpected data after its StartTLS response")

    async def read_message(self) -> bytes:
        """Return the content of the next message. Raises DirectoryDisconnected or BERInvalid."""
        while True:
            content_span = find_span(self.buffer)
            if content_span is not None and content_span[1] > MESSAGE_BYTES_MAX:
                raise BERInvalid("the response is too large")
            if content_span is not None and content_span[1] <= len(self.buffer):
                content = bytes(self.buffer[content_span[0] : content_span[1]])
                del self.buffer[: content_span[1]]
                return content
            if self.is_closed:
                raise DirectoryDisconnected("the directory closed the connection")
            self._received_event.clear()
            await self._received_event.wait()


class Connection:
    """An open connection. Close it after a failure, or a late response would be mistaken for the next one."""

    def __init__(self, transport: Any, wire: _MessageProtocol, timeout_seconds: float) -> None:
        """Wrap a transport and its protocol, `wire`. The timeout applies to each response; 0 means none."""
        self._transport = transport
        self._protocol = wire
        self._timeout_seconds = timeout_seconds
        self._message_id = 0

    @classmethod
    async def open(
        cls, host: str, port: int, tls: ssl.SSLContext | None, timeout_seconds: float, *, starts_tls: bool = False
    ) -> Connection:
        """Connect, optionally with TLS or StartTLS. Raises OSError or DirectoryFailed."""
        loop = asyncio.get_running_loop()
        server_hostname = host if tls is not None and not starts_tls else None
        transport, protocol = await loop.create_connection(
            _MessageProtocol, host, port, ssl=None if starts_tls else tls, server_hostname=server_hostname
        )
        connection = cls(transport, protocol, timeout_seconds)
        if tls is None or not starts_tls:
            return connection
        try:
            await connection._send_extended_request(_START_TLS)
            protocol.require_no_pending_data()
            connection._transport = await loop.start_tls(transport, protocol, tls, server_hostname=host)
        except BaseException:
            transport.abort()
            raise
        return connection

    @property
    def is_open(self) -> bool:
        """Return False once the server has closed the connection or sent unsolicited data."""
        return not self._protocol.is_closed and not self._protocol.buffer

    def close(self) -> None:
        """Send an unbind request and close the connection without waiting."""
        with suppress(OSError, RuntimeError):
            self._transport.write(encode_element(SEQUENCE, encode_integer(self._message_id + 1), _UNBIND))
        self._transport.close()

    async def bind(self, name: str, password: str) -> None:
        """Perform a simple bind. Raises DirectoryErrorResult for a wrong password, ValueError for an empty one.

        A directory accepts a name without a password as an anonymous bind (RFC 4513, section 5.1.2).
        """
        if not name or not password:
            raise ValueError("a bind requires a name and a password")
        await self._send_bind(name.encode("utf-8", "replace"), password.encode("utf-8", "surrogatepass"))

    async def bind_anonymously(self) -> None:
        """Perform an anonymous bind."""
        await self._send_bind(b"", b"")

    async def search(self, query: Search) -> list[Entry]:
        """Return the matching entries, ignoring referrals to other servers. Raises DirectoryErrorResult."""
        result_entries: list[Entry] = []
        cookie = b""
        while True:
            cookie = await self._search_page(query, cookie, result_entries)
            if not cookie:
                break
        for entry in result_entries:
            for name, start in entry.more.items():
                await self._read_remaining_values(entry, name, start)
        return result_entries

    async def replace(self, dn: str, attribute: str, value: bytes) -> None:
        """Replace an attribute's values with a single value. Raises DirectoryErrorResult."""
        await self.modify(dn, [Modification(ModifyOperation.REPLACE, attribute, (value,))])

    async def modify(self, dn: str, modifications: Sequence[Modification]) -> None:
        """Apply all modifications to an entry, or none. Raises DirectoryErrorResult."""
        changes = (
            encode_element(
                SEQUENCE,
                encode_integer(modification.operation, ENUMERATED),
                _encode_attribute(modification.attribute, modification.values),
            )
            for modification in modifications
        )
        request = encode_element(_MODIFY, encode_element(OCTETS, dn.encode()), encode_element(SEQUENCE, *changes))
        await self._send_and_check_result(request, _MODIFY_RESPONSE)

    async def add(self, dn: str, attributes: Mapping[str, Sequence[bytes]]) -> None:
        """Create an entry. Raises DirectoryErrorResult."""
        encoded = (_encode_attribute(name, values) for name, values in attributes.items())
        await self._send_and_check_result(
            encode_element(_ADD, encode_element(OCTETS, dn.encode()), encode_element(SEQUENCE, *encoded)), _ADD_RESPONSE
        )

    async def delete(self, dn: str) -> None:
        """Delete an entry that has no children. Raises DirectoryErrorResult."""
        await self._send_and_check_result(encode_element(_DELETE, dn.encode()), _DELETE_RESPONSE)

    async def set_password(self, dn: str, password: str) -> None:
        """Set a password with the Password Modify operation (RFC 3062). Raises DirectoryErrorResult."""
        await self._send_extended_request(
            _PASSWORD_MODIFY,
            encode_element(SEQUENCE, encode_element(0x80, dn.encode()), encode_element(0x82, password.encode())),
        )

    # --- messages

    async def _send_bind(self, name: bytes, password: bytes) -> None:
        await self._send_and_check_result(
            encode_element(_BIND, encode_integer(3), encode_element(OCTETS, name), encode_element(0x80, password)),
            _BIND_RESPONSE,
        )

    async def _send_extended_request(self, name: bytes, value: bytes | None = None) -> None:
        parts = (
            [encode_element(0x80, name)] if value is None else [encode_element(0x80, name), encode_element(0x81, value)]
        )
        await self._send_and_check_result(encode_element(_EXTENDED, *parts), _EXTENDED_RESPONSE)

    async def _search_page(self, query: Search, cookie: bytes, result_entries: list[Entry]) -> bytes:
        """Append one page of results to `result_entries`. Return the next page's cookie; empty after the last page."""
        request = encode_element(
            _SEARCH,
            encode_element(OCTETS, query.base.encode("utf-8", "replace")),
            encode_integer(query.scope, ENUMERATED),
            encode_integer(query.aliases, ENUMERATED),
            encode_integer(query.entries_max),
            encode_integer(int(self._timeout_seconds)),
            encode_boolean(False),
            query.filter,
            encode_element(SEQUENCE, *(encode_element(OCTETS, name.encode()) for name in query.attributes)),
        )
        control = b""
        if query.page_size:
            value = encode_element(SEQUENCE, encode_integer(query.page_size), encode_element(OCTETS, cookie))
            control = encode_element(
                _CONTROLS,
                encode_element(SEQUENCE, encode_element(OCTETS, _PAGED_RESULTS), encode_element(OCTETS, value)),
            )
        self._send(request, control)
        async with _guard_response(self._timeout_seconds):
            while True:
                tag, content, controls = await self._receive_response()
                if tag == _ENTRY:
                    result_entries.append(_parse_entry(content))
                    if len(result_entries) > ENTRIES_MAX:
                        raise DirectoryFailed(f"a search found more than {ENTRIES_MAX} entries")
                elif tag == _SEARCH_DONE:
                    _check_result(content)
                    return _parse_page_cookie(controls)
                elif tag != _REFERENCE:
                    raise ValueError

    async def _read_remaining_values(self, entry: Entry, name: str, start: int) -> None:
        """Fetch an attribute's remaining values from index `start` by range retrieval (MS-ADTS, 3.1.1.3.1.3.3)."""
        while start:
            result_entries: list[Entry] = []
            range_query = Search(entry.dn, _ANY_ENTRY_FILTER, [f"{name};range={start}-*"], Scope.BASE)
            await self._search_page(range_query, b"", result_entries)
            range_entry = result_entries[0] if result_entries else Entry(entry.dn, {})
            entry.attributes[name].extend(range_entry.attributes.get(name, []))
            if len(entry.attributes[name]) > ENTRIES_MAX:
                raise DirectoryFailed(f"an attribute has more than {ENTRIES_MAX} values")
            next_start = range_entry.more.get(name, 0)
            start = next_start if next_start > start else 0

    async def _send_and_check_result(self, request: bytes, response_tag: int) -> None:
        self._send(request)
        async with _guard_response(self._timeout_seconds):
            tag, content, _ = await self._receive_response()
            if tag != response_tag:
                raise ValueError
            _check_result(content)

    def _send(self, request: bytes, controls: bytes = b"") -> None:
        if self._transport.is_closing():  # uvloop would raise RuntimeError
            raise DirectoryDisconnected("the directory closed the connection")
        self._message_id += 1
        self._transport.write(encode_element(SEQUENCE, encode_integer(self._message_id), request, controls))

    async def _receive_response(self) -> tuple[int, bytes, bytes]:
        """Return the tag, content and controls of the next response to the latest request."""
        (_, message_id), (tag, content), *optional_elements = decode_elements(await self._protocol.read_message())
        if int.from_bytes(message_id) != self._message_id:  # 0 is a notice of disconnection
            raise DirectoryDisconnected("the directory closed the connection")
        return tag, content, optional_elements[0][1] if optional_elements else b""


@asynccontextmanager
async def _guard_response(timeout_seconds: float) -> AsyncIterator[None]:
    """Apply the response timeout, and translate timeouts and parsing errors into DirectoryFailed."""
    try:
        async with asyncio.timeout(timeout_seconds or None):
            yield
    except TimeoutError:
        raise DirectoryFailed("the request to the directory timed out") from None
    except ValueError, IndexError:
        raise DirectoryFailed("the directory's response is not a valid LDAP message") from None


def _check_result(result: bytes) -> None:
    """Raise DirectoryErrorResult unless the result code is success."""
    (tag, code), *details = decode_elements(result)
    if tag != ENUMERATED or not code:
        raise ValueError
    if any(code):
        diagnostic = details[1][1] if len(details) > 1 else b""
        raise DirectoryErrorResult(int.from_bytes(code), diagnostic.decode("utf-8", "replace"))


def _encode_attribute(name: str, values: Sequence[bytes]) -> bytes:
    return encode_element(
        SEQUENCE,
        encode_element(OCTETS, name.encode()),
        encode_element(SET, *(encode_element(OCTETS, value) for value in values)),
    )


def _parse_entry(content: bytes) -> Entry:
    (_, dn), (_, attributes) = decode_elements(content)
    values_by_attribute: dict[str, list[bytes]] = {}
    next_indexes: dict[str, int] = {}
    for _, attribute in decode_elements(attributes):
        (_, description), (_, values) = decode_elements(attribute)
        name, _, value_range = description.decode("ascii").lower().partition(";range=")
        attribute_values = [value for _, value in decode_elements(values)]
        # When Active Directory returns a range of an attribute's values, it also lists the attribute without values.
        if attribute_values or name not in values_by_attribute:
            values_by_attribute[name] = attribute_values
        if value_range and not value_range.endswith("-*"):
            next_indexes[name] = int(value_range.partition("-")[2]) + 1
    return Entry(dn.decode("utf-8", "replace"), values_by_attribute, next_indexes)


def _parse_page_cookie(controls: bytes) -> bytes:
    for _, control in decode_elements(controls):
        (_, name), *_, (_, value) = decode_elements(control)
        if name == _PAGED_RESULTS:
            ((_, page),) = decode_elements(value)
            return decode_elements(page)[1][1]
    return b""
