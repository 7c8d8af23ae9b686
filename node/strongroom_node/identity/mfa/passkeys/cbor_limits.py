"""Check the CBOR of a WebAuthn response in linear time, before the library decodes it. No I/O.

The library decodes every tag and encodes the result again, before it verifies a signature. With the tags for shared
values, every six bytes double that work, so 300 bytes would stop the node. CTAP 2.1 (section 8) forbids tags.
"""

from typing import Final

from strongroom_node.identity.mfa.services.service import FactorRejected

_BYTES, _TEXT, _TAG, _SIMPLE = 2, 3, 6, 7
_ARGUMENTS: Final = {24: (1, 24), 25: (2, 1 << 8), 26: (4, 1 << 16), 27: (8, 1 << 32)}
"""For each kind of head with an argument: the argument's size in bytes, and the least value that needs this size."""
_IMMEDIATE_MAX: Final = 23

_FLAGS_OFFSET: Final = 32
_HAS_CREDENTIAL: Final = 0x40
_HEADER_BYTES: Final = 37
_ID_LENGTH_OFFSET: Final = 53
_ID_OFFSET: Final = 55


def check_cbor(data: bytes, *, requires_shortest_form: bool = False) -> None:
    """Raise FactorRejected if a sequence of CBOR items has a tag, or an item that would change size when encoded."""
    offset = 0
    while offset < len(data):
        major_type, info = divmod(data[offset], 32)
        size, minimum = _ARGUMENTS.get(info, (0, 0))
        argument = info if info <= _IMMEDIATE_MAX else int.from_bytes(data[offset + 1 : offset + 1 + size])
        is_shortest = info <= _IMMEDIATE_MAX or (major_type != _SIMPLE and 0 < minimum <= argument)
        if major_type == _TAG or (requires_shortest_form and not is_shortest):
            raise FactorRejected("the WebAuthn response has CBOR that is not in CTAP2's canonical form")
        offset += 1 + size + (argument if major_type in {_BYTES, _TEXT} else 0)


def check_authenticator_data(data: bytes) -> None:
    """Check the public key and the extensions in authenticator data (WebAuthn, section 6.1). Raises FactorRejected.

    The library finds the extensions by encoding the key again. Unless that keeps its size, it would decode bytes that
    were skipped here as the content of a string.
    """
    offset = _HEADER_BYTES
    if len(data) > _HEADER_BYTES and data[_FLAGS_OFFSET] & _HAS_CREDENTIAL:
        offset = _ID_OFFSET + int.from_bytes(data[_ID_LENGTH_OFFSET:_ID_OFFSET])
    check_cbor(data[offset:], requires_shortest_form=True)
