"""The messages of the gRPC service `dbplugin.v5.Database`."""

from dataclasses import dataclass, field
from typing import Annotated, Final

from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_node.sdk.parsing.protobuf_struct import Struct

SERVICE: Final = "/dbplugin.v5.Database/"


@dataclass
class Initialization:
    """The request and the response of `Initialize`. The response has no `verify_connection`."""

    config: Annotated[Struct | None, 1] = None
    verify_connection: Annotated[bool, 2] = False


@dataclass
class Statements:
    """An operator's statements, which only the plugin interprets."""

    commands: Annotated[list[str], 1] = field(default_factory=list)


@dataclass
class UsernameConfig:
    """The values from which the plugin generates a username."""

    display_name: Annotated[str, 1] = ""
    role_name: Annotated[str, 2] = ""


@dataclass(repr=False)
class NewUser:
    """The request of `NewUser`. `credential_type` is an index into `CREDENTIAL_TYPES`."""

    username_config: Annotated[UsernameConfig | None, 1] = None
    password: Annotated[str, 2] = ""
    expiration: Annotated[Timestamp | None, 3] = None
    statements: Annotated[Statements | None, 4] = None
    rollback_statements: Annotated[Statements | None, 5] = None
    credential_type: Annotated[int, 6] = 0
    public_key: Annotated[bytes, 7] = b""
    subject: Annotated[str, 8] = ""


@dataclass
class NewUserResponse:
    """The name that the plugin has chosen."""

    username: Annotated[str, 1] = ""


@dataclass(repr=False)
class CredentialChange:
    """A new password, or a new public key in PEM."""

    value: Annotated[str, 1] = ""
    statements: Annotated[Statements | None, 2] = None


@dataclass
class ExpirationChange:
    """A user's new expiry."""

    expiration: Annotated[Timestamp | None, 1] = None
    statements: Annotated[Statements | None, 2] = None


@dataclass
class UpdateUser:
    """The request of `UpdateUser`, with one of the three changes."""

    username: Annotated[str, 1] = ""
    password: Annotated[CredentialChange | None, 2] = None
    expiration: Annotated[ExpirationChange | None, 3] = None
    public_key: Annotated[CredentialChange | None, 4] = None
    credential_type: Annotated[int, 5] = 0


@dataclass
class DeleteUser:
    """The request of `DeleteUser`."""

    username: Annotated[str, 1] = ""
    statements: Annotated[Statements | None, 2] = None
