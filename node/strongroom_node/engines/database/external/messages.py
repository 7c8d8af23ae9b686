"""The messages of the gRPC service `dbplugin.v5.Database`, and of `google.protobuf.Struct`."""

from dataclasses import dataclass, field
from typing import Annotated, Any, Final

from strongroom_node.sdk.parsing.protobuf_messages import Timestamp

SERVICE: Final = "/dbplugin.v5.Database/"

_EXACT_INTEGER_MAX: Final = 2**53


@dataclass
class Value:
    """A JSON value, of which exactly one field is set."""

    null: Annotated[int | None, 1] = None
    number: Annotated[float | None, 2] = None
    text: Annotated[str | None, 3] = None
    boolean: Annotated[bool | None, 4] = None
    struct: Annotated["Struct | None", 5] = None
    items: Annotated["ListValue | None", 6] = None


@dataclass
class ListValue:
    """A JSON array."""

    values: Annotated[list[Value], 1] = field(default_factory=list)


@dataclass
class Struct:
    """A JSON object."""

    fields: Annotated[dict[str, Value], 1] = field(default_factory=dict, repr=False)


def encode_struct(values: dict[str, Any]) -> Struct:
    """Convert a JSON object to its message."""
    return Struct({name: _encode_value(value) for name, value in values.items()})


def _encode_value(value: Any) -> Value:
    match value:
        case bool():
            return Value(boolean=value)
        case int() | float():
            return Value(number=float(value))
        case str():
            return Value(text=value)
        case dict():
            return Value(struct=encode_struct(value))
        case list() | tuple():
            return Value(items=ListValue([_encode_value(item) for item in value]))
        case _:
            return Value(null=0)


def decode_struct(struct: Struct) -> dict[str, Any]:
    """Convert a message to its JSON object. The protocol has only doubles, so whole numbers become integers."""
    return {name: _decode_value(value) for name, value in struct.fields.items()}


def _decode_value(value: Value) -> Any:
    if value.struct is not None:
        return decode_struct(value.struct)
    if value.items is not None:
        return [_decode_value(item) for item in value.items.values]
    if value.number is not None:
        is_integer = value.number.is_integer() and abs(value.number) <= _EXACT_INTEGER_MAX
        return int(value.number) if is_integer else value.number
    return value.boolean if value.text is None else value.text


@dataclass
class Initialization:
    """The request of `Initialize`, and without `verify_connection` its response."""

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
