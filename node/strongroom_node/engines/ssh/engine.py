"""An SSH mount and its role records."""

from typing import Final

import msgspec

from strongroom_node.engines.ssh.issuer_store import DEFAULT_REFERENCE
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import NAME_METACHARACTERS
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_storage.transaction import Transaction


class SigningRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="key_type", tag="ca"):
    """A role for signing keys. Fields match the API; durations are seconds, and a TTL of 0 means the mount's."""

    algorithm_signer: str = "default"
    allow_bare_domains: bool = False
    allow_host_certificates: bool = False
    allow_subdomains: bool = False
    allow_user_certificates: bool = False
    allow_user_key_ids: bool = False
    allowed_critical_options: str = ""
    allowed_domains: str = ""
    allowed_domains_template: bool = False
    allowed_extensions: str = ""
    allowed_user_key_lengths: dict[str, tuple[int, ...]] = {}
    allowed_users: str = ""
    allowed_users_template: bool = False
    default_critical_options: dict[str, str] = {}
    default_extensions: dict[str, str] = {}
    default_extensions_template: bool = False
    default_user: str = ""
    default_user_template: bool = False
    key_id_format: str = ""
    max_ttl: int = 0
    not_before_duration: int = 30
    ttl: int = 0
    allow_empty_principals: bool = False
    issuer_ref: str = DEFAULT_REFERENCE


class OTPRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="key_type", tag="otp"):
    """A role for OTPs: the users and hosts for which they may be generated."""

    allowed_users: str = ""
    cidr_list: str = ""
    default_user: str = ""
    exclude_cidr_list: str = ""
    port: int = 22
    allowed_users_template: bool = False


Role = SigningRole | OTPRole


def _remove_from_zero_address_roles(tx: Transaction, name: str, before: Role | None, after: Role | None) -> None:
    """Remove a name from the zero-address list when an OTP role of that name is created or deleted.

    A later role with the same name must not inherit access to every host.
    """
    names = ZERO_ADDRESS_ROLES.get(tx) or ()
    if name in names and isinstance(before, OTPRole) != isinstance(after, OTPRole):
        remaining_roles = tuple(other for other in names if other != name and isinstance(ROLES.get(tx, other), OTPRole))
        ZERO_ADDRESS_ROLES.put(tx, "", names, remaining_roles or None)


def _check_otp_roles(tx: Transaction, _key: str, _before: object, names: tuple[str, ...] | None) -> None:
    """Raise BadRequest unless every name refers to an OTP role."""
    for name in names or ():
        if not isinstance(ROLES.get(tx, name), OTPRole):
            raise BadRequest(f'Role "{name}" not found, or not of type otp')


ROLES: Final[Records[Role]] = Records("role/", Role, field="role", key=str, on_change=_remove_from_zero_address_roles)
ZERO_ADDRESS_ROLES: Final[Records[tuple[str, ...]]] = Records(
    "zero-address", tuple[str, ...], on_change=_check_otp_roles
)
"""Names of the roles that may generate OTPs for any host."""


class SSHEngine(Engine):
    """An SSH mount."""

    def get_role(self, name: str) -> Role | None:
        """Return the role with this name, or None."""
        return ROLES.get(self.view, name)

    def expand_template(
        self, request: Request, text: str, forbidden_characters: str = NAME_METACHARACTERS
    ) -> str | None:
        """Expand the identity templates in a string for the caller. Return None if that is not possible.

        Values with any of `forbidden_characters` are rejected. A comma would create several principals, and `*`
        matches every principal, so a caller who controls a metadata value could become root.
        """
        entity_id = "" if request.auth is None else request.auth.entity_id
        return self.system.fill_template(text, entity_id, forbidden_characters)

    def explain_forbidden_value(self, request: Request, text: str) -> str:
        """Name the character for which `expand_template` rejects the caller's value. Return "" if there is none."""
        if self.expand_template(request, text) is None and self.expand_template(request, text, "") is not None:
            for character in NAME_METACHARACTERS:
                if self.expand_template(request, text, character) is None:
                    name = {",": "a comma", " ": "a space"}.get(character, f'"{character}"')
                    return f"the caller's value contains {name}, but must be one plain name"
        return ""

    def build_name_error(self, message: str, request: Request, templates: list[str]) -> BadRequest:
        """Build the error for a name that a role does not allow. It names the first template that was rejected."""
        for text in templates:
            if reason := self.explain_forbidden_value(request, text):
                return BadRequest(f"{message}; template '{text}' was skipped: {reason}")
        return BadRequest(message)


def get_key_type(role: Role) -> str:
    """Return the role's key type: `ca` or `otp`."""
    return str(role.__struct_config__.tag)


def split_comma_list(text: str) -> list[str]:
    """Split a comma-separated list, dropping whitespace and empty items."""
    return [word.strip() for word in text.split(",") if word.strip()]


def build_unknown_role_error(name: str) -> BadRequest:
    """Build the error for signing with a role that does not exist."""
    return BadRequest(f"Unknown role: {name}")
