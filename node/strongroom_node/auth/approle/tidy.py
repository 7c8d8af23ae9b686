"""Delete expired secret IDs and those of deleted roles, and move the role ID index of earlier releases."""

import math
from typing import Final

from strongroom_node.auth.approle import role_id_index
from strongroom_node.auth.approle.engine import DELETED_ROLES, ROLES, AppRoleEngine
from strongroom_node.auth.approle.secret_id_store import (
    ACCESSOR_PREFIX,
    EXPIRY_INDEX,
    SECRET_ID_PREFIX,
    delete_secret_id,
    parse_expiry_key,
)
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

PAGE_SIZE: Final = 256
"""Number of secret IDs deleted in one transaction; a few milliseconds of work."""
PAGES_MAX: Final = 64
"""Maximum number of transactions per tidy request. The periodic tidy, which runs every minute, deletes the rest."""


async def run_periodic_work(engine: AppRoleEngine) -> float:
    """Tidy the mount, and return the next due time."""
    await _rehash_role_ids(engine)
    return await delete_obsolete_secret_ids(engine)


async def _rehash_role_ids(engine: AppRoleEngine) -> None:
    prefix = role_id_index.LEGACY_PREFIX
    after = ""
    while page := engine.view.list_page(prefix, after, PAGE_SIZE):
        with engine.view.transaction() as tx:
            for digest in page:
                name = (tx.get(prefix + digest) or b"").decode()
                if name and (role := ROLES.get(tx, name)) is not None:
                    tx.delete(prefix + digest)
                    role_id_index.put_entry(tx, role.role_id, name)
        await tx.commit()
        after = page[-1]


async def delete_obsolete_secret_ids(engine: AppRoleEngine) -> float:
    """Delete all expired secret IDs and those of deleted roles. Return the next expiry."""
    while await _delete_obsolete_page(engine):
        pass
    return min(
        (parse_expiry_key(earliest_key)[0] for earliest_key in engine.view.walk(EXPIRY_INDEX, limit=1)),
        default=math.inf,
    )


async def _delete_obsolete_page(engine: AppRoleEngine) -> bool:
    """Delete up to one page of obsolete secret IDs. Return False if there were none."""
    now = engine.system.now()
    expired_keys = [
        expiry_key
        for expiry_key in engine.view.walk(EXPIRY_INDEX, limit=PAGE_SIZE)
        if parse_expiry_key(expiry_key)[0] <= now
    ]
    deleted_role_prefixes = engine.view.list_page(DELETED_ROLES, limit=1)
    if not expired_keys and not deleted_role_prefixes:
        return False
    with engine.view.transaction() as tx:
        for expiry_key in expired_keys:
            delete_secret_id(tx, parse_expiry_key(expiry_key)[1])
            tx.delete(EXPIRY_INDEX + expiry_key)
        for role_prefix in deleted_role_prefixes:
            has_more = [
                tx.delete_tree(f"{prefix}{role_prefix}/", PAGE_SIZE) == PAGE_SIZE
                for prefix in (SECRET_ID_PREFIX, ACCESSOR_PREFIX)
            ]
            if not any(has_more):
                tx.delete(DELETED_ROLES + role_prefix)
    await tx.commit()
    return True


async def tidy(engine: AppRoleEngine, request: Request) -> Response:  # noqa: ARG001  -- handler signature
    """Delete obsolete secret IDs now instead of waiting for the periodic tidy."""
    engine.system._require_undisputed_time()  # noqa: SLF001 -- not part of the plugin API
    for _ in range(PAGES_MAX):
        if not await _delete_obsolete_page(engine):
            break
    return Response(
        warnings=["Expired secret IDs were deleted. Any that remain are deleted in the background."],
        status=202,
    )


PATHS = (Path("tidy/secret-id", update=tidy, help="Delete expired secret IDs."),)
