"""Backs up the scheduled tasks of a disabled mount, as long as a node of an older version could become active.

A disabled mount stays in the trash, from which it can be restored. A version without the trash deletes a due task whose
mount is not in the mount table, so a restored mount would never rotate its credentials again. The backup is below the
mount's own prefix, so that erasing the mount erases it too.
"""

from typing import Final

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.trash import erase_mount_data
from strongroom_node.expiration.tasks import TaskStore, decode_task
from strongroom_node.lease_index.index import PAGE_SIZE, LeaseIndex
from strongroom_node.sdk.mount import Mount

_TRASH_FORMAT: Final = 3
"""The first storage format that needs no backup: every version that supports it keeps a trashed mount's tasks."""

_PREFIX: Final = ".trashed-tasks/"


async def back_up_tasks(components: Components, mount: Mount) -> None:
    """Copy the tasks of a mount that is about to be moved to the trash, if an older node could delete them."""
    tasks = components.scope.view(f"lease/task/{mount.accessor}/")
    backup = components.scope.view(mount.storage_prefix + _PREFIX)
    if tasks.is_format_readable(_TRASH_FORMAT):
        return
    after = ""
    while keys := tasks.walk("", after, PAGE_SIZE):
        with backup.transaction() as tx:
            for key in keys:
                if (encoded := tx.for_view(tasks).get(key)) is not None:
                    tx.put(key, encoded)
        await tx.commit()
        after = keys[-1]


async def restore_scheduled_tasks(components: Components, mount: Mount) -> None:
    """Reschedule each backed-up task that has been deleted since. Call this before the mount is restored."""
    tasks = TaskStore(LeaseIndex(components.scope), components.now)
    backup = components.scope.view(mount.storage_prefix + _PREFIX)
    after = ""
    while keys := backup.walk("", after, PAGE_SIZE):
        with backup.transaction() as tx:
            for key in keys:
                task_key = f"{mount.accessor}/{key}"
                encoded = tx.get(key)
                if encoded is not None and tx.for_view(tasks.view).get("task/" + task_key) is None:
                    tasks.put(tx, task_key, decode_task(encoded))
        await tx.commit()
        after = keys[-1]


async def delete_scheduled_task_backup(components: Components, mount: Mount) -> None:
    """Delete the backup of a mount that was restored, and start its tasks that are due."""
    backup = components.scope.view(mount.storage_prefix + _PREFIX)
    if backup.walk(limit=1):
        await erase_mount_data(backup)
        components.expiration.wake()
