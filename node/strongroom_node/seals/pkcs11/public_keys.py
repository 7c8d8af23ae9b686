"""The public key of a private key in a token, which need not have a public key object for it."""

from contextlib import suppress
from typing import Any, Final

import pkcs11
from pkcs11 import Attribute, KeyType, ObjectClass, Session

_ATTRIBUTE_ERRORS: Final = (pkcs11.AttributeSensitive, pkcs11.AttributeTypeInvalid)


def read_optional_attribute(token_object: Any, attribute: Attribute) -> bytes:
    """Return a binary attribute, or b"" if the object lacks it or hides it."""
    with suppress(*_ATTRIBUTE_ERRORS):
        return bytes(token_object[attribute] or b"")
    return b""


def read_rsa_numbers(key: Any) -> dict[Attribute, bytes]:
    """Return the modulus and the public exponent, or nothing. Before PKCS#11 2.40, a private key may lack them."""
    numbers = {name: read_optional_attribute(key, name) for name in (Attribute.MODULUS, Attribute.PUBLIC_EXPONENT)}
    return numbers if all(numbers.values()) else {}


def create_rsa_public_key(session: Session, numbers: dict[Attribute, bytes]) -> Any:
    """Create an encryption key that exists only in this session, which may be read-only."""
    template = {Attribute.CLASS: ObjectClass.PUBLIC_KEY, Attribute.KEY_TYPE: KeyType.RSA}
    return session.create_object({**template, Attribute.TOKEN: False, Attribute.ENCRYPT: True, **numbers})
