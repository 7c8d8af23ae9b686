"""The paths below `identity/scim/v2/`, and the discovery endpoints (RFC 7644, section 4)."""

from functools import partial
from typing import Final

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim import messages, resources
from strongroom_node.engines.identity.scim.documents import build_location
from strongroom_node.identity.scim import Kind
from strongroom_node.sdk.errors import CodedError, NotFound
from strongroom_node.sdk.fields import Field, Int, Text
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.names.equivalents import Equivalent, Reach, declare_alias
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
lazy from strongroom_node.engines.identity.scim import parser

_PASSWORD_FIELDS: Final = frozenset({"password", "urn:ietf:params:scim:schemas:core:2.0:user:password", "operations"})
"""The members of a request that can hold a user's password. Audit records omit them, even with `log_raw`."""

_declare_attributes = partial(CommaSeparatedText, query=True, max_length=messages.EXPRESSION_CHARACTERS_MAX)
_declare_path = partial(Path, reaches=Reach.OWN_OBJECTS, ui_hidden=True)

_PROJECTION_FIELDS: Final[dict[str, Field]] = {
    "attributes": _declare_attributes("The attributes to return, separated by commas."),
    "excludedAttributes": _declare_attributes("The attributes to omit, separated by commas."),
}
_QUERY_FIELDS: Final[dict[str, Field]] = {
    **_PROJECTION_FIELDS,
    "filter": Text(
        'A SCIM filter, such as `userName eq "ann"`.', query=True, max_length=messages.EXPRESSION_CHARACTERS_MAX
    ),
    "startIndex": Int("Position of the first result, from 1.", default=1, query=True),
    "count": Int("Maximum number of results; at most the default.", default=messages.PAGE_SIZE_MAX, query=True),
}


async def read_configuration(engine: IdentityEngine, _request: Request) -> Response:
    """Describe the supported features. This needs no token, so it must not import the parser."""
    return resources.build_response(
        {
            "schemas": ["urn:ietf:params:scim:schemas:core:2.0:ServiceProviderConfig"],
            "patch": {"supported": True},
            "filter": {"supported": True, "maxResults": messages.PAGE_SIZE_MAX},
            "bulk": {"supported": False, "maxOperations": 0, "maxPayloadSize": 0},
            **{feature: {"supported": False} for feature in ("changePassword", "sort", "etag")},
            "authenticationSchemes": [
                {
                    "type": "oauthbearertoken",
                    "name": "Bearer token",
                    "description": "A token of the SCIM client's access_grant_principal.",
                }
            ],
            "meta": {
                "resourceType": "ServiceProviderConfig",
                "location": build_location(engine, "ServiceProviderConfig"),
            },
        }
    )


async def read_discovery(endpoint: str, engine: IdentityEngine, request: Request) -> Response:
    """Return all schemas or resource types, or the one that the URL names."""
    resources.require_client(engine.store.view, request)
    documents_by_endpoint = await engine.system.run_blocking(lambda: parser.build_discovery_documents())  # noqa: PLW0108 -- imports in the thread
    documents = [
        {
            **each,
            "meta": {"resourceType": endpoint[:-1], "location": build_location(engine, f"{endpoint}/{each['id']}")},
        }
        for each in documents_by_endpoint[endpoint]
    ]
    if not request.has("id"):
        return resources.build_list_response(documents, len(documents))
    for document in documents:
        if document["id"] == request.fields["id"]:
            return resources.build_response(document)
    raise NotFound(f"{endpoint} has no resource with that ID")


async def reject_unsupported(_engine: IdentityEngine, _request: Request) -> Response:
    """Respond as RFC 7644 requires for an optional endpoint that a server lacks."""
    raise CodedError(501, "this SCIM endpoint is not supported; query Users or Groups with GET")


def _declare_discovery_paths(endpoint: str, noun: str) -> tuple[Path, ...]:
    read = partial(read_discovery, endpoint)
    return (
        _declare_path(f"scim/v2/{endpoint}", read=read, help=f"List the SCIM {noun}s."),
        _declare_path(
            f"scim/v2/{endpoint}/{{id}}",
            fields={"id": Text(f"ID of the {noun}.")},
            read=read,
            help=f"Read a SCIM {noun}.",
        ),
    )


def _declare_resource_paths(kind: Kind, body_bytes_max: int, unaudited_fields: frozenset[str]) -> tuple[Path, ...]:
    write = partial(resources.write_resource, kind)
    base_path = "entity" if kind == "user" else "group"
    record_path = f"{base_path}/id/{{id}}"
    deletion = Operation.UPDATE if kind == "user" else Operation.DELETE  # a deleted user's entity stays, disabled
    declare = partial(
        _declare_path,
        update=write,
        accepts_any_fields=True,
        body_bytes_max=body_bytes_max,
        unaudited_fields=unaudited_fields,
    )
    return (
        declare(
            f"scim/v2/{kind.title()}s",
            fields=_QUERY_FIELDS,
            read=partial(resources.query_resources, kind),
            reaches=(
                Equivalent(Operation.LIST, f"{base_path}/id/", applies_to=Operation.READ),
                Equivalent(Operation.UPDATE, base_path),
                Reach.CHECKED_BY_HANDLER,
                Reach.OVERRIDES_BROADER_DENY,
            ),
            help=f"Query or create the {kind}s of the caller's SCIM client.",
        ),
        declare(
            f"scim/v2/{kind.title()}s/{{id}}",
            fields={"id": Text(f"ID of the {kind}."), **_PROJECTION_FIELDS},
            read=partial(resources.read_resource, kind),
            patch=write,
            delete=partial(resources.delete_resource, kind),
            reaches=(
                *declare_alias(record_path, Operation.READ, Operation.UPDATE),
                Equivalent(Operation.UPDATE, record_path, applies_to=Operation.PATCH),
                Equivalent(deletion, record_path, applies_to=Operation.DELETE),
                Reach.CHECKED_BY_HANDLER,
                Reach.OVERRIDES_BROADER_DENY,
            ),
            help=f"Read, replace, patch or delete a {kind} of the caller's SCIM client.",
        ),
    )


PATHS = (
    _declare_path(
        "scim/v2/ServiceProviderConfig",
        read=read_configuration,
        unauthenticated=True,
        help="Read the supported SCIM features.",
    ),
    *_declare_discovery_paths("Schemas", "schema"),
    *_declare_discovery_paths("ResourceTypes", "resource type"),
    _declare_path("scim/v2/Me", read=reject_unsupported, help="Report that SCIM's `/Me` is not supported."),
    _declare_path(
        "scim/v2/.search",
        update=reject_unsupported,
        where=Where.ANY_NODE,
        help="Report that SCIM's search by POST is not supported.",
    ),
    *_declare_resource_paths("user", messages.USER_BODY_BYTES_MAX, _PASSWORD_FIELDS),
    *_declare_resource_paths("group", messages.GROUP_BODY_BYTES_MAX, frozenset()),
)
