"""Find out whether a client's deactivations can reach people: `identity/scim/client/{name}/status` and an hourly check.

Everything is derived from the client's resources, so no request of a provider or a person writes for it.
"""

import math
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from itertools import product
from typing import Any, Final

import msgspec
import structlog

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim import groups, logins, permissions
from strongroom_node.identity import keys, offboarding, scim
from strongroom_node.identity.scim import Kind, SCIMClient
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.fields import Int, Map, Name, StringList, Text
from strongroom_node.sdk.internal.previous_alias import JWT_MOUNT_TYPES
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

CHECK_INTERVAL_SECONDS: Final = 3600.0
_INDEX_INTERVAL_SECONDS: Final = 86400.0
"""How often new descendant namespaces get the entity index. Until then, a deactivation scans their tokens."""
_TOKEN_WARNING_SECONDS: Final = 14 * 86400
_UNMATCHED_SECONDS: Final = 32 * 86400
"""How long an unmatched deactivation is reported: the default maximum TTL of the tokens that it may have missed."""
_IDS_MAX: Final = 100
_STALE_BINDINGS_MAX: Final = 10
_TASK_NAME: Final = "clients"
_UNLIKELY_CLAIMS: Final = {"userName": {"sub", "oid"}, "externalId": {"email", "name", "preferred_username", "upn"}}
_ENTRA_ID_HOSTS: Final = (b"//login.microsoftonline.", b"//sts.windows.net/")

_log = structlog.get_logger("identity")


@dataclass(slots=True)
class ClientStatus:
    """What is known about a client's provider and about the logins on its auth method. Times are Unix seconds."""

    last_change_time: float = 0.0
    token_expiry: float = math.inf
    denied_request: str = ""
    open_token_roles: list[str] = field(default_factory=list)
    matched_count: int = 0
    """The provisioned users that have logged in."""
    unlinked_ids: list[str] = field(default_factory=list)
    unconfirmed_ids: list[str] = field(default_factory=list)
    unmatched_ids: list[str] = field(default_factory=list)
    duplicate_group_count: int = 0
    former_group_names: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The earlier names of each renamed group, by its current name."""
    stale_bindings: list[str] = field(default_factory=list)
    stale_aliases: list[str] = field(default_factory=list)
    claim_mismatch: str = ""
    has_matched_deactivation: bool = False
    is_principal_disabled: bool = False
    is_mount_missing: bool = False

    def list_problems(self, client: SCIMClient, now: float) -> dict[str, str]:
        """Return a sentence for each problem, by its code."""
        problems = {}
        has_other_logins = bool(self.unlinked_ids or self.unconfirmed_ids) or not client.alias_mount_accessor
        if self.is_mount_missing:
            problems["auth_method"] = (
                "The client's auth method no longer exists, so deactivations miss new logins. Replace the client."
            )
        is_mount_used = self.matched_count or self.has_matched_deactivation  # otherwise people may use another one
        if self.unmatched_ids and (has_other_logins or not is_mount_used):
            problems["unmatched_deactivations"] = (
                f"Deactivations that matched no login: {len(self.unmatched_ids)}. These people may still have access "
                "through other entities: link or offboard those."
            )
        problems |= self._list_token_problems(now)
        if client.max_silence_seconds and now - self.last_change_time > client.max_silence_seconds:
            since = f"since {format_rfc3339(self.last_change_time)}" if self.last_change_time else "yet"
            problems["silent"] = f"The provider has sent no change {since}. Check its provisioning log."
        if self.claim_mismatch and (has_other_logins or not self.matched_count):
            problems["user_claim"] = self.claim_mismatch
        if self.unlinked_ids:
            problems["unlinked_logins"] = (
                f"Logins that the provider cannot deactivate: {len(self.unlinked_ids)}. "
                f'Run "strongroom identity link-scim {client.name}".'
            )
        if self.unconfirmed_ids:
            problems["unconfirmed_users"] = (
                f"Linked people whom the provider has not provisioned: {len(self.unconfirmed_ids)}. "
                "Assign them at the provider, or offboard them if they have left."
            )
        return problems | self._list_group_problems(client)

    def _list_token_problems(self, now: float) -> dict[str, str]:
        problems = {}
        if self.is_principal_disabled:
            problems["token"] = "The provider's entity is disabled, so it cannot deactivate anyone. Enable it."
        elif self.token_expiry <= now:
            problems["token"] = "The provider has no valid token, so it cannot deactivate anyone. Give it a new one."
        elif self.token_expiry < now + _TOKEN_WARNING_SECONDS:
            problems["token"] = f"The provider's token expires at {format_rfc3339(self.token_expiry)}. Renew it."
        if self.denied_request:
            problems["permissions"] = (
                f"The policies of a token of the provider deny {self.denied_request}, so people can keep their access. "
                "Grant identity/scim/v2/* without restrictions on entities and groups, or revoke that token."
            )
        return problems

    def _list_group_problems(self, client: SCIMClient) -> dict[str, str]:
        problems = {}
        if self.duplicate_group_count:
            problems["duplicate_groups"] = (
                f"External groups beside the provider's group for the same team: {self.duplicate_group_count}. "
                "A person who leaves such a team keeps its policies until their next login. "
                f'Run "strongroom identity link-scim {client.name}".'
            )
        if self.stale_aliases:
            problems["stale_group_aliases"] = (
                "External groups have an alias that the provider has renamed, so its removals miss them. "
                f"Rename the group alias {'; '.join(self.stale_aliases[:_STALE_BINDINGS_MAX])}, and then link."
            )
        if self.stale_bindings:
            problems["renamed_groups"] = (
                "Roles no longer admit groups that the provider has renamed. "
                f"In bound_claims, replace {'; '.join(self.stale_bindings)}."
            )
        return problems


class _JWTRole(msgspec.Struct, frozen=True):
    """Part of a stored role. An engine cannot import an auth method's records."""

    user_claim: str
    groups_claim: str = "groups"
    bound_claims: dict[str, Any] = {}
    bound_claims_type: str = "string"

    def binds_group(self, name: str) -> bool:
        """Return whether the role's bound groups include this name."""
        claim = self.groups_claim.removeprefix("/")
        bound = self.bound_claims.get(claim, self.bound_claims.get(f"/{claim}", []))
        values = bound if isinstance(bound, list) else [bound]
        return matches_any(name, values) if self.bound_claims_type == "glob" else name in values


async def _load_roles(view: StorageView) -> dict[str, _JWTRole]:
    return {
        name: msgspec.msgpack.decode(packed, type=_JWTRole)
        async for name in logins.iter_names(view, "role/")
        if (packed := view.get(f"role/{name}"))
    }


async def describe_claim_mismatch(engine: IdentityEngine, client: SCIMClient) -> str:
    """Return a warning if a role of the client's auth method has a user claim that is unlikely to match, or ""."""
    mount = engine.find_mount(client.alias_mount_accessor)
    if mount is None or mount.type not in JWT_MOUNT_TYPES or mount.is_external:
        return ""
    view = engine.store.get_mount_view(mount)
    claims = {role.user_claim.lstrip("/") for role in (await _load_roles(view)).values()}
    if "sub" in claims and any(host in (view.get("config") or b"") for host in _ENTRA_ID_HOSTS):
        return f"A role of {mount.path} has the user claim sub, which Entra ID cannot provision. Change it to oid."
    if unlikely := claims & _UNLIKELY_CLAIMS[client.alias_attribute]:
        return (
            f"A role of {mount.path} has the user claim {min(unlikely)}, which rarely equals {client.alias_attribute}. "
            "If they differ, a deactivation misses the person: change the client's alias_attribute."
        )
    return ""


async def load_status(engine: IdentityEngine, client: SCIMClient) -> ClientStatus:
    """Read a client's resources and deactivations, and the aliases of its auth method."""
    store = engine.store
    status = ClientStatus(claim_mismatch=await describe_claim_mismatch(engine, client))
    principal = store.get_entity(client.principal)
    status.is_principal_disabled = principal is not None and principal.disabled
    status.is_mount_missing = bool(client.alias_mount_accessor) and not engine.find_mount(client.alias_mount_accessor)
    tokens = await engine.offboarder.list_distinct_tokens(client.principal)
    if principal is None or all(alias.mount_type == "token" for alias in principal.aliases):  # it cannot log in again
        status.token_expiry = max((token.expire_time or math.inf for token in tokens), default=0.0)
    for token in tokens:
        status.denied_request = status.denied_request or await permissions.find_denied_request(engine, client, token)
    role_names = {token.role for token in tokens if token.role}
    status.open_token_roles = sorted(filter(engine.offboarder.is_token_role_open, role_names))
    await _add_resources(store, client, "user", status)
    await _add_resources(store, client, "group", status)
    await _add_stale_bindings(engine, client, status)
    await _add_unlinked_groups(store, client, status)
    async for entity_id in logins.iter_alias_owners(store.view, keys.ALIAS_NAME, client):
        entity = None if scim.is_provisioned(store.view, entity_id) else store.read_entity_uncached(entity_id)
        if entity is not None and not entity.disabled:
            status.unlinked_ids.append(entity_id)
    async for entity_id in logins.iter_names(store.view, scim.DEACTIVATED):
        record = offboarding.get(store.view, entity_id)
        if record is None or not scim.is_deactivated_by(store.view, client, entity_id):
            continue
        status.last_change_time = max(status.last_change_time, record.time)
        is_recent = engine.system.now() - record.time < _UNMATCHED_SECONDS
        if not is_recent or (user := store.read_entity_uncached(entity_id)) is None:
            continue
        if logins.is_unmatched(store, client, user):
            status.unmatched_ids.append(entity_id)
        else:
            status.has_matched_deactivation = True
    return status


async def _add_resources(store: IdentityStore, client: SCIMClient, kind: Kind, status: ClientStatus) -> None:
    async for record_id in logins.iter_names(store.view, scim.build_resource_prefix(client, kind)):
        resource = scim.get_resource(store.view, client, kind, record_id)
        user = store.read_entity_uncached(record_id) if kind == "user" else None
        if resource is not None and not resource.is_unconfirmed:
            status.last_change_time = max(status.last_change_time, resource.updated / MICROSECONDS)
            status.matched_count += user is not None and not logins.is_unmatched(store, client, user)
        elif user is not None and not user.disabled:
            status.unconfirmed_ids.append(record_id)
        if resource is not None and resource.former_names and (group := store.get_group(record_id)) is not None:
            status.former_group_names[groups.get_claim_name(group, resource)] = resource.former_names


async def _add_unlinked_groups(store: IdentityStore, client: SCIMClient, status: ClientStatus) -> None:
    """Find the external groups whose alias is the current or a former name of one of the provider's groups."""
    new_names = {
        keys.lowercase_name(former_name): name
        async for name, former_names in iter_time_sliced(status.former_group_names.items())
        for former_name in former_names
    }
    async for group_id in logins.iter_alias_owners(store.view, keys.GROUP_ALIAS_NAME, client):
        group = store.get_group(group_id)
        if group is None or group.alias is None or scim.get_owner(store.view, "group", group_id):
            continue
        if groups.find_pushed_group(store, client, group) is not None:
            status.duplicate_group_count += 1
        elif new_name := new_names.get(keys.lowercase_name(group.alias.name)):
            status.stale_aliases.append(f'"{group.alias.name}" to "{new_name}"')


async def _add_stale_bindings(engine: IdentityEngine, client: SCIMClient, status: ClientStatus) -> None:
    """Find the roles that bind a group only by a former name. A provider must not change roles itself."""
    mount = engine.find_mount(client.alias_mount_accessor)
    if not status.former_group_names or mount is None or mount.type not in JWT_MOUNT_TYPES or mount.is_external:
        return
    roles = await _load_roles(engine.store.get_mount_view(mount))
    async for role_name, name in iter_time_sliced(product(roles, status.former_group_names)):
        role = roles[role_name]
        former_name = next(filter(role.binds_group, reversed(status.former_group_names[name])), "")
        if former_name and not role.binds_group(name):
            status.stale_bindings.append(f'"{former_name}" with "{name}" in {mount.path}role/{role_name}')
            if len(status.stale_bindings) == _STALE_BINDINGS_MAX:
                return


def warn_if_unmatched(engine: IdentityEngine, client: SCIMClient, user_id: str) -> bool:
    """Log a deactivation that cannot have reached all logins of the person, and return whether this is one."""
    user = engine.store.get_entity(user_id)
    if user is None or not logins.is_unmatched(engine.store, client, user):
        return False
    _log.warning(
        "scim deactivation matched no login", client=engine.system.namespace.path + client.name, entity=user_id
    )
    return True


async def read_status(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a client's problems, with the IDs of the first entities that they concern."""
    client = scim.get_client(engine.store.view, request.fields["client_name"])
    if client is None:
        return None
    status = await load_status(engine, client)
    data = {
        "problems": status.list_problems(client, engine.system.now()),
        "last_change_time": format_rfc3339(status.last_change_time) if status.last_change_time else None,
        "token_expire_time": format_rfc3339(status.token_expiry) if 0 < status.token_expiry < math.inf else None,
        "matched_users": status.matched_count,
        "unlinked_logins": status.unlinked_ids[:_IDS_MAX],
        "unconfirmed_users": status.unconfirmed_ids[:_IDS_MAX],
        "unmatched_deactivations": status.unmatched_ids[:_IDS_MAX],
    }
    warnings = [
        f"The token role {name} lets people create tokens that outlive their deactivation. Close it: "
        f"strongroom write auth/token/roles/{name} allowed_entity_aliases= 'disallowed_policies_glob=*'"
        for name in status.open_token_roles
    ]
    return Response(data=data, warnings=warnings)


def schedule_tasks(engine: IdentityEngine, tx: Transaction) -> None:
    """Schedule the check and the entity index. They repeat while the namespace has a client."""
    engine.system.schedule(tx, INDEX_TASK.name, _TASK_NAME, engine.system.now())
    if engine.system.get_task(CHECK_TASK.name, _TASK_NAME) is None:
        engine.system.schedule(tx, CHECK_TASK.name, _TASK_NAME, engine.system.now() + CHECK_INTERVAL_SECONDS)


async def schedule_missing_tasks(engine: IdentityEngine) -> None:
    """Schedule the tasks for clients that an earlier release has created."""
    if _has_clients(engine) and engine.system.get_task(CHECK_TASK.name, _TASK_NAME) is None:
        with engine.store.view.transaction() as tx:
            schedule_tasks(engine, tx)
        await tx.commit()


def _has_clients(engine: IdentityEngine) -> bool:
    return bool(engine.store.view.list_page(scim.CLIENT, limit=1))


async def iter_client_problems(engine: IdentityEngine) -> AsyncIterator[tuple[str, dict[str, str]]]:
    """Yield the name of each client that has problems, with a sentence for each by its code."""
    async for name in logins.iter_names(engine.store.view, scim.CLIENT):
        client = scim.get_client(engine.store.view, name)
        if client is None or client.deletion:
            continue
        if problems := (await load_status(engine, client)).list_problems(client, engine.system.now()):
            yield name, problems


async def _check_clients(engine: IdentityEngine, _name: str) -> float | None:
    async for name, problems in iter_client_problems(engine):
        for problem in problems:
            _log.warning("scim client has a problem", client=engine.system.namespace.path + name, problem=problem)
            engine.count_scim_problem(name, problem)
    return engine.system.now() + CHECK_INTERVAL_SECONDS if _has_clients(engine) else None


async def _build_indexes(engine: IdentityEngine, _name: str) -> float | None:
    if not _has_clients(engine):
        return None
    await engine.offboarder.build_indexes()
    return engine.system.now() + _INDEX_INTERVAL_SECONDS


CHECK_TASK: Final = TaskType("scim-check", _check_clients)
INDEX_TASK: Final = TaskType("scim-entity-index", _build_indexes)

PATHS = (
    Path(
        "scim/client/{client_name}/status",
        fields={"client_name": Name("Name of the client.")},
        read=read_status,
        response_fields={
            "problems": Map("What needs attention, by code."),
            "last_change_time": Text("When the provider last changed a user or group."),
            "token_expire_time": Text("When the last token of the client's principal expires."),
            "matched_users": Int("Number of provisioned users that have logged in."),
            "unlinked_logins": StringList("Up to 100 enabled entities of the auth method that no client manages."),
            "unconfirmed_users": StringList("Up to 100 linked, enabled entities that the provider has not written."),
            "unmatched_deactivations": StringList("Up to 100 recently deactivated users that match no login."),
        },
        reaches=(Equivalent(Operation.LIST, "entity/id/", applies_to=Operation.READ),),
        help="Read whether a SCIM client's deactivations reach the people who log in.",
        title="SCIM client status",
    ),
)
