"""Delete an application, or the grants that its role no longer has, and retry until Azure confirms the deletion.

Azure may respond with "not found" for minutes after an object was created or soft-deleted. A deletion that Azure has
not confirmed therefore stays in `APPLICATIONS`, and a task repeats it ten minutes later. The record also preserves
the object IDs, because a purge needs them. With only the documented permissions, the engine cannot look them up after
the soft deletion.

A grant is an Azure role assignment or a group membership of the application's service principal.
"""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.azure import applications
from strongroom_node.engines.azure.engine import APPLICATIONS, ROLES, Application, AzureSecretsEngine, Role
from strongroom_node.sdk.connections import OPERATION_REVOKE
from strongroom_node.sdk.errors import SystemRejected
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction

CLEANUP_RETRY_DELAY_SECONDS: Final = 600.0
"""Delay before an unconfirmed deletion is retried. After this time, "not found" is conclusive."""


def schedule_cleanup(engine: AzureSecretsEngine, tx: Transaction, application: Application) -> None:
    """Store an application's record, and schedule the task that cleans it up."""
    APPLICATIONS.put(tx, application.name, None, application)
    engine.system.schedule(tx, TASK.name, application.name, application.changed_at + CLEANUP_RETRY_DELAY_SECONDS)


async def commit_scheduled_cleanup(engine: AzureSecretsEngine, application: Application) -> None:
    """Run `schedule_cleanup` in its own transaction."""
    with engine.view.transaction() as tx:
        schedule_cleanup(engine, tx, application)
    await tx.commit()


def require_same_tenant(engine: AzureSecretsEngine, tenant_id: str) -> None:
    """Raise SystemRejected if the tenant has changed, in which case "not found" does not mean "deleted"."""
    if engine.get_client().credentials.tenant_id.lower() != tenant_id.lower():
        raise SystemRejected(
            f"the credentials were created in tenant {tenant_id}; set tenant_id to that tenant to revoke them"
        )


async def delete_application(engine: AzureSecretsEngine, application: Application) -> bool:
    """Delete an application with everything that belongs to it, and return whether the application existed."""
    client, now = engine.get_client(), engine.system.now()
    application = APPLICATIONS.get(engine.view, application.name) or application
    is_recent = now < application.changed_at + CLEANUP_RETRY_DELAY_SECONDS
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        existing = await applications.find_application(client, application)
    if existing is None:
        require_same_tenant(engine, application.tenant_id)
    elif is_recent or existing.permanently_delete or existing != application:
        application, is_recent = replace(existing, changed_at=now), True
    if is_recent:
        await commit_scheduled_cleanup(engine, application)
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        deletion = await applications.delete_application(client, application)
    if deletion.is_complete or not is_recent:
        await _complete_cleanup(engine, application.name, None)
    return deletion.is_application_deleted


async def clean_up(engine: AzureSecretsEngine, name: str) -> None:
    """Delete an application that no role uses. If a role uses it, delete only the grants that the role no longer has.

    The caller must hold the role's lock.
    """
    if (application := APPLICATIONS.get(engine.view, name)) is None:
        return
    await engine.system.require_active()
    role = ROLES.get(engine.view, application.role) if application.role else None
    if role is None or role.application_name != name:
        await delete_application(engine, application)
    else:
        await _remove_surplus_grants(engine, application, role)


async def _remove_surplus_grants(engine: AzureSecretsEngine, application: Application, role: Role) -> None:
    planned = applications.add_grant_ids(replace(application, assignment_ids=(), group_ids=()), role)
    planned_ids = {grant_id.lower() for grant_id in (*planned.assignment_ids, *planned.group_ids)}  # scopes ignore case
    planned = replace(planned, granted_ids=(*planned.assignment_ids, *planned.group_ids))
    surplus_grants = replace(
        application,
        assignment_ids=tuple(
            grant_id for grant_id in application.assignment_ids if grant_id.lower() not in planned_ids
        ),
        group_ids=tuple(grant_id for grant_id in application.group_ids if grant_id.lower() not in planned_ids),
    )
    client = engine.get_client()
    with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
        is_complete = await applications.remove_grants(client, surplus_grants)
    if is_complete or engine.system.now() >= application.changed_at + CLEANUP_RETRY_DELAY_SECONDS:
        await _complete_cleanup(engine, application.name, planned)


async def _complete_cleanup(engine: AzureSecretsEngine, name: str, remaining: Application | None) -> None:
    """Cancel an application's task, and replace or delete its record."""
    if (before := APPLICATIONS.get(engine.view, name)) is not None:
        with engine.view.transaction() as tx:
            APPLICATIONS.put(tx, name, before, remaining)
            engine.system.schedule(tx, TASK.name, name, 0)
        await tx.commit()


async def _run_task(engine: AzureSecretsEngine, name: str) -> float | None:
    if (application := APPLICATIONS.get(engine.view, name)) is None:
        return None
    async with engine.get_role_lock(application.role or name):
        await clean_up(engine, name)
    return engine.system.now() + CLEANUP_RETRY_DELAY_SECONDS  # has no effect if `clean_up` moved or canceled the task


TASK: Final = TaskType("clean-up-application", _run_task)
