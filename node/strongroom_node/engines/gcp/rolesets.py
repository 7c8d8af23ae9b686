"""Rolesets: service accounts that the engine creates.

Changing the bindings replaces the account, which invalidates its keys and tokens.
"""

import re
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.gcp.bindings import canonicalize_bindings
from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.fields import (
    MANAGED_ACCOUNT_FIELDS,
    MANAGED_ACCOUNT_RESPONSE_FIELDS,
    apply_managed_account_fields,
    build_response,
    describe_managed_account,
    require_account,
)
from strongroom_node.engines.gcp.provisioning import (
    change_account,
    clean_up_unused_account,
    delete_record,
    rotate_token_key,
)
from strongroom_node.engines.gcp.records import ROLESETS, ManagedAccount
from strongroom_node.sdk.cloud.gcp.iam import ACCOUNT_DOMAIN
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_base62

ACCOUNT_ID_CHARACTERS_MAX: Final = 30
ACCOUNT_ID_SUFFIX_LENGTH: Final = 10
"""Length of the random suffix of an account ID, about 50 bits. Vault uses the Unix time instead."""

_PROJECT_ID: Final = re.compile(r"(?:[a-z][a-z0-9.-]{0,99}:)?[a-z][a-z0-9-]{0,62}")


def generate_email(roleset: str, project: str) -> str:
    """Choose the email of a new account. It starts with `vault`, as in Vault, because IAM conditions may require it."""
    stem = "vault" + re.sub(r"[^a-z0-9-]+", "-", roleset.lower())
    suffix = random_base62(ACCOUNT_ID_SUFFIX_LENGTH).lower()
    account_id = f"{stem[: ACCOUNT_ID_CHARACTERS_MAX - ACCOUNT_ID_SUFFIX_LENGTH - 1]}-{suffix}"
    return f"{account_id}@{'.'.join(reversed(project.split(':')))}{ACCOUNT_DOMAIN}"


def _read_project(request: Request, before: ManagedAccount | None) -> str:
    project = str(request.get("project", "" if before is None else before.project))
    if before is not None and project != before.project:
        raise BadRequest(f"cannot change project for existing role set (old: {before.project})")
    if not _PROJECT_ID.fullmatch(project):
        raise BadRequest("project argument is required for new role set, and must be a project's ID, not its number")
    return project


async def _write_roleset(engine: GCPSecretsEngine, request: Request) -> Response | None:
    name = ROLESETS.key(request)
    async with engine.lock(ROLESETS.prefix + name):
        before = ROLESETS.get(engine.view, name)
        blank_account = ManagedAccount(secret_type="", project=_read_project(request, before), email="")
        roleset, warnings = await apply_managed_account_fields(engine, request, before or blank_account)
        if not roleset.bindings:
            raise BadRequest("bindings are required for a role set")
        if before is not None and canonicalize_bindings(before.bindings) == canonicalize_bindings(roleset.bindings):
            await ROLESETS.update_from_request(engine, request, lambda _before, _request: roleset)
            return build_response(warnings)
        return build_response(warnings + await _replace_account(engine, name, roleset))


async def _rotate_account(engine: GCPSecretsEngine, request: Request) -> Response | None:
    name = ROLESETS.key(request)
    async with engine.lock(ROLESETS.prefix + name):
        return build_response(await _replace_account(engine, name, require_account(ROLESETS, engine, request)))


async def _replace_account(engine: GCPSecretsEngine, name: str, roleset: ManagedAccount) -> list[str]:
    """Store a roleset with a new account, and delete its previous one. Return any warnings."""
    account = replace(roleset, email=generate_email(name, roleset.project), changed_at=engine.system.now())
    with engine.track_request(OPERATION_CREATE):
        async with change_account(engine, ROLESETS, name, account) as change:
            await change.create_account()
            await change.grant_roles()
            await change.create_token_key()
    return change.warnings + (await clean_up_unused_account(engine, roleset.email) if roleset.email else [])


def _describe_roleset(roleset: ManagedAccount) -> dict[str, Any]:
    return describe_managed_account(roleset) | {"project": roleset.project}


_NAME: Final = {"name": Text("Name of the roleset.", values_from="roleset")}
_PROJECT: Final = {"project": Text("ID of the service account's project. It cannot be changed.", common=True)}

PATHS = (
    *ROLESETS.paths(
        "roleset/{name}",
        fields={"name": Text("Name of the roleset."), **_PROJECT, **MANAGED_ACCOUNT_FIELDS},
        describe=_describe_roleset,
        response_fields=_PROJECT | MANAGED_ACCOUNT_RESPONSE_FIELDS,
        write=_write_roleset,
        delete=partial(delete_record, ROLESETS),
        has_create=True,
        setting=False,  # bindings are written as text and read as a map
        keeps_omitted_fields=True,
        help="Manage rolesets, each of which has a service account that the engine creates.",
        list_help="List rolesets.",
    ),
    Path("rolesets", fields=PAGE_FIELDS, list=ROLESETS.list, help="List rolesets."),
    Path(
        "roleset/{name}/rotate",
        fields=_NAME,
        update=_rotate_account,
        where=Where.ACTIVE,
        help="Replace the service account, which invalidates all of its keys and tokens.",
        title="Rotate the service account",
    ),
    Path(
        "roleset/{name}/rotate-key",
        fields=_NAME,
        update=partial(rotate_token_key, ROLESETS),
        where=Where.ACTIVE,
        help="Rotate the service account key that is used to generate access tokens.",
        title="Rotate the key",
        ui_shown_if=({"secret_type": ("access_token",)},),
    ),
)
