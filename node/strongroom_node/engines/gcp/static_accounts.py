"""Static accounts: existing service accounts, to which the engine adds only keys and bindings."""

from functools import partial
from typing import Any

from msgspec.structs import replace

from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.fields import (
    EMAIL_FIELD,
    MANAGED_ACCOUNT_FIELDS,
    MANAGED_ACCOUNT_RESPONSE_FIELDS,
    apply_managed_account_fields,
    build_response,
    describe_managed_account,
    fetch_existing_account,
    read_email,
)
from strongroom_node.engines.gcp.provisioning import change_account, delete_record, rotate_token_key
from strongroom_node.engines.gcp.records import STATIC_ACCOUNTS, ManagedAccount
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.fields import PAGE_FIELDS, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def _write_account(engine: GCPSecretsEngine, request: Request) -> Response | None:
    name = STATIC_ACCOUNTS.key(request)
    async with engine.lock(STATIC_ACCOUNTS.prefix + name):
        blank_account = ManagedAccount(secret_type="", project="", email="", changed_at=engine.system.now())
        stored_account = STATIC_ACCOUNTS.get(engine.view, name) or blank_account
        email = read_email(request, stored_account.email)
        account, warnings = await apply_managed_account_fields(engine, request, stored_account)
        with engine.track_request(OPERATION_CREATE):
            deadline = engine.gcp.rest.compute_deadline()
            service_account = await fetch_existing_account(engine, email, stored_account.project)
            account = replace(account, project=service_account.project_id, email=service_account.email)
            async with change_account(engine, STATIC_ACCOUNTS, name, account, deadline) as change:
                await change.adopt_account(service_account)
                await change.grant_roles()
                if account.token_key is None:
                    await change.create_token_key()
    return build_response(warnings + change.warnings)


def _describe_account(account: ManagedAccount) -> dict[str, Any]:
    return describe_managed_account(account) | {"service_account_project": account.project}


PATHS = (
    *STATIC_ACCOUNTS.paths(
        "static-account/{name}",
        fields={
            "name": Text("Name of the static account."),
            "service_account_email": EMAIL_FIELD,
            **MANAGED_ACCOUNT_FIELDS,
        },
        describe=_describe_account,
        response_fields={
            **MANAGED_ACCOUNT_RESPONSE_FIELDS,
            "service_account_project": Text("Project of the service account."),
        },
        write=_write_account,
        delete=partial(delete_record, STATIC_ACCOUNTS),
        has_create=True,
        setting=False,  # bindings are written as text and read as a map
        keeps_omitted_fields=True,
        help="Manage static accounts, which issue credentials for an existing service account.",
        list_help="List static accounts.",
    ),
    Path("static-accounts", fields=PAGE_FIELDS, list=STATIC_ACCOUNTS.list, help="List static accounts."),
    Path(
        "static-account/{name}/rotate-key",
        fields={"name": Text("Name of the static account.", values_from="static-account")},
        update=partial(rotate_token_key, STATIC_ACCOUNTS),
        where=Where.ACTIVE,
        help="Rotate the service account key that is used to generate access tokens.",
        title="Rotate the key",
        ui_shown_if=({"secret_type": ("access_token",)},),
    ),
)
