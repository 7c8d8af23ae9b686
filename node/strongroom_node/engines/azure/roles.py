"""Write and delete roles. A role with `persist_app` has its own application, which is created and deleted with it.

Such an application has no lease. Its record and its cleanup task are stored before Azure is changed, so the task
removes whatever the stored role does not reference: the entire application, or the grants of a failed write.
A grant is an Azure role assignment or a group membership. `require_no_takeover_hold` rejects changes in Azure while a
cluster that was migrated from Vault has not been activated.
"""

from collections.abc import Awaitable, Callable
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.azure import applications, cleanup
from strongroom_node.engines.azure.engine import APPLICATIONS, CONFIG, ROLES, Application, AzureSecretsEngine, Role
from strongroom_node.engines.azure.lookups import resolve_role
from strongroom_node.engines.azure.role_fields import FIELDS, describe_role, update_role
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.errors import BadRequest, RequestError, UpstreamFailed
from strongroom_node.sdk.records import RecordCheck
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation import root as root_rotation


async def _write_role(engine: AzureSecretsEngine, request: Request) -> Response | None:
    """Look up the Azure objects that a role refers to, and store the role."""
    name = ROLES.key(request)
    async with engine.get_role_lock(name):
        before = ROLES.get(engine.view, name)
        role = update_role(before or Role(), request)
        _require_grants_to_apply(role)
        if role.persist_app:
            engine.system.require_no_takeover_hold()
        client, subscription_id = (
            engine.get_client(),
            engine.require_setting(CONFIG.get(engine.view), "subscription_id"),
        )
        with engine.system.get_health_tracker().track_call(OPERATION_CREATE):
            role = await resolve_role(client, subscription_id, role)
        application = await _provision_application(engine, name, before, role) if role.persist_app else None
        with engine.view.transaction() as tx:
            if application is not None:
                ids = {"application_object_id": application.object_id, "client_id": application.client_id}
                role = replace(role, application_name=application.name, **ids)
                cleanup.schedule_cleanup(engine, tx, application)
            ROLES.put(tx, name, before, role)
        await tx.commit()
        if application is not None:
            return await _try_cleanup(engine, application.name, "previous role assignments and group memberships")
    if role.application_object_id and (role.tags or role.sign_in_audience):
        unused = "tags and sign_in_audience"
        return Response(
            warnings=[f"{unused} have no effect when application_object_id refers to an existing application"]
        )
    return None


def _require_grants_to_apply(role: Role) -> None:
    if role.application_object_id and not role.persist_app and (role.azure_roles or role.azure_groups):
        raise BadRequest(
            "azure_roles and azure_groups cannot limit the credentials of an existing application, which have all of "
            "its permissions: clear them, or clear application_object_id"
        )


async def _provision_application[T](
    engine: AzureSecretsEngine, name: str, before: Role | None, role: Role
) -> Application:
    """Create or update a role's application. New grants are added before old ones are removed, so access has no gap."""

    async def call_if_active(call: Callable[[], Awaitable[T]], /) -> T:
        await engine.system.require_active()
        return await call()

    client, now = engine.get_client(), engine.system.now()
    stored = APPLICATIONS.get(engine.view, role.application_name) if role.application_name else None
    if stored is None:
        application = replace(applications.build_application_record(client, role, now), role=name)
    else:
        application = replace(applications.add_grant_ids(stored, role), changed_at=now)
    await cleanup.commit_scheduled_cleanup(engine, application)
    with engine.system.get_health_tracker().track_call(OPERATION_CREATE):
        if stored is None:
            application = await applications.create_application(client, call_if_active, application, role)
        elif before is None or (before.tags, before.sign_in_audience) != (role.tags, role.sign_in_audience):
            await applications.update_application(client, call_if_active, application, role)
        application = await applications.add_grants(client, call_if_active, application, role)
    return replace(application, changed_at=engine.system.now())


async def _delete_role(engine: AzureSecretsEngine, request: Request) -> Response | None:
    """Delete a role, and then its persistent application."""
    name = ROLES.key(request)
    async with engine.get_role_lock(name):
        with engine.view.transaction() as tx:
            role = ROLES.get(tx, name)
            application = APPLICATIONS.get(tx, role.application_name) if role and role.application_name else None
            if application is not None:
                engine.system.require_no_takeover_hold()
            if role is not None:
                ROLES.put(tx, name, role, None)
            if role is not None and application is not None:
                # Use the role's `permanently_delete`: the application's record may have a value from a failed write.
                application = replace(
                    application, changed_at=engine.system.now(), permanently_delete=role.permanently_delete
                )
                cleanup.schedule_cleanup(engine, tx, application)
        await tx.commit()
        return None if application is None else await _try_cleanup(engine, application.name, "application")


async def tear_down(engine: AzureSecretsEngine) -> None:
    """Delete the applications and then the replaced client secrets, because the mount is being disabled."""
    try:
        await _delete_applications(engine)
    finally:
        await root_rotation.tear_down(engine)


async def _delete_applications(engine: AzureSecretsEngine) -> None:
    """Delete every recorded application. A role with `persist_app` creates a new one when it is next written."""
    failures = []
    for name, application in (await APPLICATIONS.load_all(engine.view)).items():
        async with engine.get_role_lock(application.role or name):
            with engine.view.transaction() as tx:
                role = ROLES.get(tx, application.role) if application.role else None
                if role is not None and role.application_name == name:
                    detached_role = replace(role, application_name="", application_object_id="", client_id="")
                    ROLES.put(tx, application.role, role, detached_role)
                    cleanup.schedule_cleanup(engine, tx, APPLICATIONS.get(tx, name) or application)
            await tx.commit()
            try:
                engine.system.get_health_tracker().require_reachable()
                await cleanup.clean_up(engine, name)
            except RequestError as error:
                failures.append(f"{name} ({error})")
            else:
                if APPLICATIONS.get(engine.view, name) is not None:  # no task will repeat the deletion
                    failures.append(f"{name} (Azure did not confirm its deletion)")
    if failures:
        raise UpstreamFailed(
            f"failed to delete these applications; delete them manually in Azure: {', '.join(failures)}"
        )


async def _try_cleanup(engine: AzureSecretsEngine, name: str, subject: str) -> Response | None:
    """Run an application's cleanup now. The role is already stored, so a failure is a warning and the task retries."""
    try:
        await cleanup.clean_up(engine, name)
    except RequestError as error:
        return Response(
            warnings=[f"failed to remove the role's {subject} (will be retried in the background): {error}"]
        )
    return None


RECORD_CHECK: Final = RecordCheck("roles/", ROLES, _require_grants_to_apply)

PATHS = ROLES.paths(
    "roles/{name}",
    fields=FIELDS,
    describe=describe_role,
    write=_write_role,
    delete=_delete_role,
    has_create=True,
    allowed_during_takeover_hold=True,
    help="Manage roles, which define the Azure roles and groups of service principals, or name an application.",
    list_help="List roles.",
    columns=("application_object_id", "ttl"),
)
