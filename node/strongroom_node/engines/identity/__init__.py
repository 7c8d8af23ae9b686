"""The `identity/` API: entities, aliases, groups, OIDC and MFA. The records are in the `identity` package."""

from collections.abc import Callable, Collection
from typing import Final

from strongroom_node.engines.identity import entity, entity_alias, group, group_alias, lookup, merge, mfa, scim
from strongroom_node.engines.identity.engine import AuthorizerSource, FindVaultGrant, IdentityEngine
from strongroom_node.engines.identity.oidc import PATHS as OIDC_PATHS
from strongroom_node.engines.identity.oidc import run_periodic_cleanup, run_periodic_work
from strongroom_node.engines.identity.oidc import store as oidc_store
from strongroom_node.engines.identity.oidc.grants import GRANT_PREFIX
from strongroom_node.engines.identity.role_id_aliases import rehash_role_id_aliases
from strongroom_node.identity.offboarding import Offboarder
from strongroom_node.identity.records import Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_storage.transaction import Transaction

PATHS = (
    *OIDC_PATHS,
    *merge.PATHS,
    *entity.PATHS,
    *entity_alias.PATHS,
    *group.PATHS,
    *group_alias.PATHS,
    *lookup.PATHS,
    *mfa.PATHS,
    *scim.PATHS,
)


async def _run_periodic_work(engine: IdentityEngine) -> float:
    await scim.schedule_missing_tasks(engine)
    due_time = await run_periodic_work(engine)
    await rehash_role_id_aliases(engine)
    return due_time


_OIDC_RESTORE_RULES: Final = RestoreRules(
    data=(oidc_store.CONFIG.prefix,),
    roles={
        "role/": oidc_store.ROLES,
        "scope/": oidc_store.SCOPES,
        "assignment/": oidc_store.ASSIGNMENTS,
        "provider/": oidc_store.PROVIDERS,
    },
    returning={"key/": oidc_store.KEYS, "client/": oidc_store.CLIENTS},
    credentials=(oidc_store.ROTATION_INDEX, oidc_store.CLIENT_IDS, GRANT_PREFIX),
)
"""These apply below `oidc/`. The engine's other records belong to the package `identity`."""


def declare_identity_engine(
    store: IdentityStore,
    find_mount: Callable[[str], Mount | None],
    auth_types: Callable[[], Collection[str]],
    find_vault_grant: FindVaultGrant = lambda _token: None,
    offboarder: Offboarder | None = None,
    policies: PolicyStore | None = None,
    authorizers: AuthorizerSource | None = None,
    count_scim_problem: Callable[[str, str], None] = lambda _client, _problem: None,
    end_entity_access: Callable[[Transaction, Entity], None] = lambda _tx, _entity: None,
    prepare_entity_deletion: Callable[[Transaction, Entity], None] = lambda _tx, _entity: None,
    block_former_users: Callable[[Transaction, list[Entity]], None] = lambda _tx, _entities: None,
) -> EngineType:
    """Declare the `identity/` engine on top of a node's identity store.

    `find_mount` looks up a mount by accessor, and `auth_types` returns the available auth method types.
    `find_vault_grant` looks up an OIDC access token that Vault issued before its data was imported into this cluster.
    """
    return EngineType(
        name="identity",
        summary="Manages the entities, aliases and groups that identify callers.",
        create=lambda context: IdentityEngine(
            context,
            store,
            find_mount,
            auth_types,
            find_vault_grant,
            offboarder,
            policies,
            authorizers,
            count_scim_problem,
            end_entity_access,
            prepare_entity_deletion,
            block_former_users,
        ),
        paths=PATHS,
        tasks=scim.TASKS,
        periodic=_run_periodic_work,
        periodic_during_takeover_hold=run_periodic_cleanup,
        built_in_mount_only=True,
        restore=_OIDC_RESTORE_RULES,
        help="A login creates an entity with an alias. Operators assign names, metadata and policies to "
        "entities and groups.",
    )
