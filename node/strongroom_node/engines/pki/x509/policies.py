"""Certificate policies (RFC 5280, section 4.2.1.4): an OID, optionally with a user notice and a CPS URI."""

from typing import Any, ClassVar, Final

import msgspec
from cryptography import x509

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, FieldInvalid, StringList
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

NOTICE_CHARACTERS_MAX: Final = 200
"""The limit on DisplayText in RFC 5280, section 4.2.1.4."""


class CertificatePolicy(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """One policy in Vault's JSON format."""

    oid: str
    notice: str = ""
    cps: str = ""


class PolicyListField(Field):
    """A list of OIDs, or of objects with `oid`, `notice` and `cps`. The role stores each as a string: OID or JSON."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "array", "items": {}}

    def coerce(self, value: Any) -> Any:
        """Convert the value to a list of strings. A single string may hold the whole list as JSON."""
        try:
            if isinstance(value, str) and value.lstrip().startswith("["):
                value = msgspec.json.decode(value)
            if isinstance(value, list):
                value = [_encode_policy(item) if isinstance(item, dict) else item for item in value]
        except JSON_ERRORS as error:
            raise FieldInvalid(f"expected OIDs, or objects with oid, notice and cps: {error}") from None
        return _STRING_LIST_FIELD.coerce(value)


_STRING_LIST_FIELD: Final = StringList()


def _encode_policy(item: dict[str, Any]) -> str:
    return msgspec.json.encode(msgspec.convert(item, CertificatePolicy)).decode()


def parse_oid(text: str) -> x509.ObjectIdentifier:
    """Parse a dotted object identifier. Raises BadRequest."""
    try:
        return x509.ObjectIdentifier(text.strip())
    except ValueError:
        raise BadRequest(f'"{text[:64]}" could not be parsed as a valid oid') from None


def parse_policy(text: str) -> x509.PolicyInformation:
    """Parse a policy from the string that a role stores. Raises BadRequest."""
    if not text.startswith("{"):
        return x509.PolicyInformation(parse_oid(text), None)
    try:
        policy = msgspec.json.decode(text, type=CertificatePolicy)
    except JSON_ERRORS as error:
        raise BadRequest(f"policy_identifiers: {error}") from None
    if len(policy.notice) > NOTICE_CHARACTERS_MAX:
        raise BadRequest(f"policy_identifiers: a notice can have at most {NOTICE_CHARACTERS_MAX} characters")
    if not policy.cps.isascii() or not policy.cps.isprintable():
        raise BadRequest("policy_identifiers: cps must be a URL in ASCII")
    qualifiers: list[str | x509.UserNotice] = [policy.cps] if policy.cps else []
    qualifiers += [x509.UserNotice(None, policy.notice)] if policy.notice else []
    return x509.PolicyInformation(parse_oid(policy.oid), qualifiers or None)
