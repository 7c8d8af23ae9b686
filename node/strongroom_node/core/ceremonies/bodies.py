"""Request bodies of init, unseal, rekey, generate-root and join. As in Go, a JSON null means "not provided"."""

from typing import Any

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions


class InitBody(msgspec.Struct):
    """The body of `sys/init`."""

    secret_shares: int = 0
    secret_threshold: int = 0
    pgp_keys: list[str] = []
    recovery_shares: int = 0
    recovery_threshold: int = 0
    recovery_pgp_keys: list[str] = []
    root_token_pgp_key: str = ""
    recovery_unseal: bool = False


class UnsealBody(msgspec.Struct):
    """The body of `sys/unseal`."""

    key: str = ""
    reset: bool = False
    migrate: bool = False
    recovery: bool = False

    def __repr__(self) -> str:
        """Omit the key share."""
        return "<UnsealBody>"


class RekeyBody(msgspec.Struct):
    """The body of `sys/rekey/init`."""

    secret_shares: int = 0
    secret_threshold: int = 0
    pgp_keys: list[str] = []
    backup: bool = False
    require_verification: bool = False
    recovery_unseal: bool | None = None
    """None keeps the current setting, so that a client that does not know the field cannot turn it off."""
    skip_seals: list[str] = []
    auto_verify: bool = False


class ShareBody(msgspec.Struct):
    """One key share, and the nonce of the rekey or generate-root attempt that it is submitted to."""

    key: str = ""
    nonce: str = ""

    def __repr__(self) -> str:
        """Omit the key share."""
        return "<ShareBody>"


class RekeyShareBody(ShareBody):
    """The body of a rekey's `update` or `verify`."""

    auto_verify: bool = False
    keys: list[str] = []


class GenerateRootBody(msgspec.Struct):
    """The body of `sys/generate-root/attempt`."""

    otp: str = ""
    pgp_key: str = ""

    def __repr__(self) -> str:
        """Omit the one-time password."""
        return "<GenerateRootBody>"


class JoinBody(msgspec.Struct):
    """The body of `sys/storage/raft/join`."""

    leader_api_addr: str = ""
    leader_ca_cert: str = ""
    leader_client_cert: str = ""
    leader_client_key: str = ""
    leader_tls_servername: str = ""
    auto_join: str = ""
    auto_join_scheme: str = ""
    auto_join_port: int = 0
    retry: bool = False
    non_voter: bool = False

    def __repr__(self) -> str:
        """Omit the fields, which may include a private key."""
        return "<JoinBody>"


def parse_body[B: msgspec.Struct](body_type: type[B], body: object) -> B:
    """Convert `body` to `body_type`. Names are case-insensitive, and most unknown ones ignored. Raises BadRequest."""
    if body is None:
        body = {}
    if not isinstance(body, dict):
        raise BadRequest("failed to decode JSON input: the body must be an object")
    fields: dict[str, Any] = {str(name).lower(): value for name, value in body.items() if value is not None}
    reject_misspelled_restrictions(fields, body_type.__struct_fields__)
    try:
        return msgspec.convert(fields, body_type)
    except msgspec.ValidationError as error:
        # msgspec's messages contain types and field names, never values
        raise BadRequest(f"failed to decode JSON input: {error}") from None
