"""`oidc/client`: the applications (relying parties) that users log in to."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import keyring
from strongroom_node.engines.identity.oidc.records import DAY_SECONDS, OIDCClient
from strongroom_node.engines.identity.oidc.store import ALLOW_ALL, CLIENT_IDS, CLIENTS, DEFAULT
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Ignored, StringList, Text, Unsupported
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.crypto.entropy import random_base62

CLIENT_TYPES: Final = ("confidential", "public")
_CLIENT_ID_LENGTH: Final = 32
_CLIENT_SECRET_RANDOM_LENGTH: Final = 64


def find_client_by_id(engine: IdentityEngine, client_id: str) -> tuple[str, OIDCClient] | None:
    """Return the name and settings of the client with this ID, or None."""
    is_valid_id = len(client_id) <= _CLIENT_ID_LENGTH and client_id.isalnum() and client_id.isascii()
    name = engine.store.oidc.get(CLIENT_IDS + client_id) if is_valid_id else None
    client_record = None if name is None else CLIENTS.get(engine.store.oidc, name.decode())
    return None if name is None or client_record is None else (name.decode(), client_record)


async def write_client(engine: IdentityEngine, request: Request) -> Response | None:
    """Create a client, or update the provided fields."""
    await keyring.ensure_default_key(engine, request.get("key"))
    await CLIENTS.update_from_request(engine, request, _update_client)
    return None


def _update_client(before: OIDCClient | None, request: Request) -> OIDCClient:
    """Return the client updated with the request's fields. Raise BadRequest for an invalid or immutable value."""
    client = before or _create_client(request.get("client_type"), request.get("key"))
    for immutable_field in ("client_type", "key"):
        if request.fields.get(immutable_field, getattr(client, immutable_field)) != getattr(client, immutable_field):
            raise BadRequest(f"{immutable_field} modification is not allowed")
    ttls = {name: int(request.fields[name]) for name in ("id_token_ttl", "access_token_ttl") if request.has(name)}
    return apply_request_fields(client, request, **ttls)


def _create_client(client_type: str, key: str) -> OIDCClient:
    if client_type not in CLIENT_TYPES:
        raise BadRequest(f'invalid client_type "{client_type[:32]}"')
    secret = f"hvo_secret_{random_base62(_CLIENT_SECRET_RANDOM_LENGTH)}" if client_type == "confidential" else ""
    return OIDCClient(
        client_id=random_base62(_CLIENT_ID_LENGTH), client_secret=secret, client_type=client_type, key=key
    )


def _describe_client(client: OIDCClient) -> dict[str, Any]:
    """Return a client's settings without its secret."""
    return {
        field_name: value
        for field_name, value in msgspec.structs.asdict(client).items()
        if field_name != "client_secret"
    }


def _describe_with_secret(client: OIDCClient) -> dict[str, Any]:
    """Return a client's settings, including its secret if it has one."""
    secret = {"client_secret": client.client_secret} if client.client_secret else {}
    return {**_describe_client(client), **secret}


async def list_clients(engine: IdentityEngine, request: Request) -> Response | None:
    """List client names, with the settings of each."""
    names = CLIENTS.names(engine.store.oidc, *request.page)
    named_clients = ((name, CLIENTS.get(engine.store.oidc, name)) async for name in iter_time_sliced(names))
    info = {
        name: pre_encode_if_many_records(_describe_client(client), len(names))
        async for name, client in named_clients
        if client is not None
    }
    return listing(names, info)


PATHS = CLIENTS.paths(
    "oidc/client/{name}",
    fields={
        "name": Text("Name of the client."),
        "client_type": Text(
            "`confidential` for a client with a secret, otherwise `public`.",
            default="confidential",
            choices=CLIENT_TYPES,
        ),
        "key": Text("Name of the key that signs the client's ID tokens.", default=DEFAULT, values_from="oidc/key"),
        "redirect_uris": StringList("Allowed redirect URIs."),
        "assignments": StringList(
            f"Assignments that may log in; `{ALLOW_ALL}` for all entities, none if empty.",
            values_from="oidc/assignment",
        ),
        "id_token_ttl": Duration("TTL of ID tokens.", default=DAY_SECONDS),
        "access_token_ttl": Duration("TTL of access tokens.", default=DAY_SECONDS),
        "client_credentials": Ignored("the provider supports only the authorization code flow"),
        "authorization_code": Unsupported("this flow is always on; remove the client's assignments", default=True),
    },
    describe=_describe_with_secret,
    write=write_client,
    list=list_clients,
    read_exposure=Exposure.STATIC_SECRET,
    help="Create, read and delete clients.",
    list_help="List the names of clients.",
    title="OIDC client",
    columns=("client_type", "key", "redirect_uris"),
)
