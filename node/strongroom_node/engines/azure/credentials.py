"""`creds/`: a new service principal, or a new password of a role's application, for the duration of a lease."""

import uuid
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.azure import applications, cleanup
from strongroom_node.engines.azure.engine import ROLES, Application, AzureSecretsEngine, Role
from strongroom_node.sdk.cloud.azure import passwords as azure_passwords
from strongroom_node.sdk.cloud.azure.client import AzureClient
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.fields import Name, Text
from strongroom_node.sdk.intents import REJECTIONS, Creation, Intent
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

INTENT_TIMEOUT_SECONDS: Final = 200.0
"""Time after which an intent (a write-ahead record) is revoked, unless a lease has replaced it.

Creating credentials may wait 80 s for the application to replicate in Azure, and 80 s more for the service principal.
"""
IN_FLIGHT_SECONDS_MAX: Final = 15.0
"""How long revocation waits for a call that may be in flight. A call times out after 10 seconds."""
REPLICATION_DELAY_SECONDS_MAX: Final = 120.0
"""How long new credentials may take to replicate in Azure.

During this time, a revocation fails if it does not find the credentials, because they may exist and still work.
"""
EXPIRY_MARGIN_SECONDS: Final = 60.0
"""A password outlasts its lease's maximum TTL by this much, to allow for clock skew."""

_REJECTIONS: Final = (*REJECTIONS, CloudError)


class AzureLease(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A lease's internal data.

    The lease owns either a new `application`, or a password of the existing application `object_id`.
    """

    role: str
    tenant_id: str
    created_at: float
    max_ttl: float
    """The lifetime of the password in seconds, which no renewal can extend."""
    password_name: str
    application: Application | None = None
    object_id: str = ""
    key_id: str = ""
    has_duplicates: bool = False
    """Whether failed calls may have added other passwords named `password_name`, which revocation must remove too."""


async def _create_credentials(engine: AzureSecretsEngine, request: Request) -> Response | None:
    """Create the credentials of a role."""
    role, name = ROLES.find(engine, request), request.get("name")
    if role is None:
        raise BadRequest(f"role '{name[:64]}' does not exist")
    if role.persist_app and not role.application_object_id:
        raise BadRequest(
            f"the application of role '{name}' was deleted with the role or the mount; write the role again"
        )
    client, now = engine.get_client(), engine.system.now()
    engine.system.get_health_tracker().require_reachable()
    lease = AzureLease(
        role=name,
        tenant_id=client.credentials.tenant_id,
        created_at=now,
        max_ttl=_compute_max_ttl(role, engine.system.max_lease_ttl()),
        password_name=f"vault-{uuid.uuid4()}",
        application=None if role.application_object_id else applications.build_application_record(client, role, now),
        object_id=role.application_object_id,
    )
    secret_type = PASSWORD if lease.application is None else SERVICE_PRINCIPAL
    secret = Secret(secret_type.name, ttl=role.ttl, max_ttl=lease.max_ttl, internal=msgspec.to_builtins(lease))
    intent = engine.system.prepare_intent(
        request,
        secret,
        wait_seconds=IN_FLIGHT_SECONDS_MAX,
        second_revocation_seconds=cleanup.CLEANUP_RETRY_DELAY_SECONDS,
        due_seconds=INTENT_TIMEOUT_SECONDS,
    )
    lease, password = await _create_objects(engine, client, intent, lease, role)
    secret.internal = msgspec.to_builtins(lease)
    client_id = role.client_id if lease.application is None else lease.application.client_id
    return await intent.issue_lease({"client_id": client_id, "client_secret": password})


async def _create_objects(
    engine: AzureSecretsEngine, client: AzureClient, intent: Intent, lease: AzureLease, role: Role
) -> tuple[AzureLease, str]:
    """Create the lease's Azure objects. Return the lease with Azure's IDs, and the password."""
    application, expires_at = lease.application, lease.created_at + lease.max_ttl + EXPIRY_MARGIN_SECONDS
    async with Creation(intent, rejections=_REJECTIONS) as creation:
        with engine.system.get_health_tracker().track_call(OPERATION_CREATE):
            if application is not None:
                application = await applications.create_application(client, creation.send, application, role)
                application = await applications.add_grants(client, creation.send, application, role)
            object_id = lease.object_id if application is None else application.object_id

            async def add_password() -> azure_passwords.NewPassword:
                add = partial(azure_passwords.add_password, client, object_id, lease.password_name, expires_at)
                async with engine.get_password_lock(object_id):
                    return await creation.send(add)

            is_retryable = (
                applications.is_propagation_delay_or_conflict if role.persist_app else azure_passwords.is_conflict
            )
            if application is not None:
                is_retryable = applications.is_ownership_replicating
            try:
                password = await azure_passwords.retry_add_password(client, add_password, is_pending=is_retryable)
            except CloudError as error:
                if "size of the object has exceeded" not in error.reason:
                    raise
                raise BadRequest("maximum number of Application passwords reached; shorten the role's TTL") from None
    now = engine.system.now()
    application = None if application is None else replace(application, changed_at=now)
    lease = replace(lease, key_id=password.key_id, has_duplicates=password.has_duplicates)
    return replace(lease, application=application, created_at=now), password.secret


def _compute_max_ttl(role: Role, limit: float) -> float:
    return min(seconds for seconds in (role.max_ttl, role.explicit_max_ttl, limit) if seconds)


async def _renew_lease(engine: AzureSecretsEngine, request: Request) -> Response:
    """Renew a lease with its role's current TTLs, up to the expiry of its password."""
    lease = msgspec.convert(request.secret_data, AzureLease)
    if (role := ROLES.get(engine.view, lease.role)) is None:
        raise BadRequest(f"role '{lease.role}' does not exist")
    secret_type = PASSWORD if lease.application is None else SERVICE_PRINCIPAL
    return Response(secret=Secret(secret_type.name, ttl=role.ttl, max_ttl=_compute_max_ttl(role, lease.max_ttl)))


async def _revoke_lease(engine: AzureSecretsEngine, request: Request) -> Response | None:
    """Delete a lease's application or password. Raises Unavailable if it may not have replicated yet."""
    lease = msgspec.convert(request.secret_data, AzureLease)
    if lease.application is not None:
        did_exist = await cleanup.delete_application(engine, lease.application)
    else:
        client = engine.get_client()
        async with engine.get_password_lock(lease.object_id):
            with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
                did_exist = await azure_passwords.remove_password(
                    client, lease.object_id, lease.password_name, lease.key_id
                )
                if lease.has_duplicates:
                    await azure_passwords.remove_duplicates(client, lease.object_id, lease.password_name, lease.key_id)
        if not did_exist:
            cleanup.require_same_tenant(engine, lease.tenant_id)
    if not did_exist and engine.system.now() < lease.created_at + REPLICATION_DELAY_SECONDS_MAX:
        raise Unavailable("the new credentials have not replicated in Azure yet; retry their revocation in a minute")
    return None


SERVICE_PRINCIPAL: Final = SecretType(
    "service_principal", _revoke_lease, renew=_renew_lease, account_field="password_name"
)
PASSWORD: Final = SecretType(
    "static_service_principal", _revoke_lease, renew=_renew_lease, account_field="password_name"
)

PATHS = (
    Path(
        "creds/{name}",
        fields={"name": Name("Name of the role.", values_from="roles")},
        read=_create_credentials,
        where=Where.ACTIVE,
        response_fields={
            "client_id": Text("Client ID of the application."),
            "client_secret": Text("Client secret (password) of the application.", secret=True),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Create a service principal, or a password of the role's application.",
        title="Generate credentials",
    ),
)
