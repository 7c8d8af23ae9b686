"""Paths that assign policies to users and groups, and local groups to users."""

from dataclasses import replace
from functools import partial
from typing import Any, Final

from strongroom_node.auth.ldap.engine import GROUPS, USERS, LDAPEngine, PolicyMapping
from strongroom_node.sdk.fields import CasePreservingName, Field, StringList
from strongroom_node.sdk.path import Handler, Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_storage.record_keys import RecordKeys


def _update_mapping(before: PolicyMapping | None, request: Request) -> PolicyMapping:
    """Return the mapping updated with the request's policies and groups."""
    mapping = apply_request_fields(before or PolicyMapping(), request)
    groups = tuple(sorted(set(mapping.groups)))
    return PolicyMapping(policies=sanitize_policies(mapping.policies), groups=groups)


def _normalize_names(engine: LDAPEngine, request: Request) -> None:
    """Normalize the case of the request's names, so that each name has one record."""
    request.fields["name"] = engine.normalize_name(request.fields["name"])
    if "groups" in request.fields:
        request.fields["groups"] = [engine.normalize_name(name) for name in request.fields["groups"]]


async def _handle_with_normalized_names(handle: Handler, engine: LDAPEngine, request: Request) -> Response | None:
    _normalize_names(engine, request)
    return await handle(engine, request)


def _declare_mapping_paths(
    url: str, records: Records[PolicyMapping], description: str, fields: dict[str, Field]
) -> tuple[Path, ...]:
    """Declare the paths for either users or groups."""

    async def read(engine: LDAPEngine, request: Request) -> Response | None:
        mapping = engine.get_mapping(records, request.fields["name"])
        if mapping is None:
            return None
        data: dict[str, Any] = {"policies": list(mapping.policies)}
        return Response(data=data | ({"groups": ",".join(mapping.groups)} if "groups" in fields else {}))

    def locate_version(engine: LDAPEngine, request: Request) -> RecordKeys:
        _normalize_names(engine, request)
        return records.locate_version(engine, request)

    list_path, item_path = records.paths(
        f"{url}/{{name+}}",
        fields={"name": CasePreservingName(f"Name of the {description} in the directory."), **fields},
        read=read,
        build_record=_update_mapping,
        help=f"Manage the policies of a {description}.",
        list_help=f"List the {description}s that have a policy mapping.",
    )
    normalizing_handlers: dict[str, Any] = {
        verb.value: partial(_handle_with_normalized_names, handler) for verb, handler in item_path.handlers.items()
    }
    return list_path, replace(item_path, locate_version=locate_version, **normalizing_handlers)


_POLICIES: Final[dict[str, Field]] = {
    "policies": StringList("Policies granted at login.", values_from="/sys/policies/acl")
}

PATHS = (
    *_declare_mapping_paths(
        "users", USERS, "user", {**_POLICIES, "groups": StringList("Groups in addition to those from the directory.")}
    ),
    *_declare_mapping_paths("groups", GROUPS, "group", _POLICIES),
)
