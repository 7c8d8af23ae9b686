"""The identity engine, and the validation and formatting that its paths share."""

import re
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final, Protocol

from strongroom_node.identity.keys import encode_name, lowercase_name, unpack_pair
from strongroom_node.identity.offboarding import Offboarder
from strongroom_node.identity.records import Alias, Entity, Group
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.permission import Decision
from strongroom_node.policy.query import Query
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, Internal
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import format_micros
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_storage.transaction import Transaction

METADATA_KEYS_MAX: Final = 64
METADATA_KEY_BYTES_MAX: Final = 128
METADATA_VALUE_BYTES_MAX: Final = 512
NAME_BYTES_MAX: Final = 1024
_SPACES_AND_JOINERS: Final = re.compile(r"[\u00a0\u1680\u2000-\u200a\u200c\u200d\u202f\u205f\u3000]")

FindVaultGrant = Callable[[str], tuple[str, str, str, tuple[str, ...]] | None]
"""Returns the provider, client ID, entity ID and scopes of a valid access token that Vault issued, or None."""


class EquivalentAuthorizer(Protocol):
    """The part of the core's `Authorizer` that applies the restrictions of equivalent requests."""

    @property
    def is_root(self) -> bool:
        """Return whether the caller has the root policy."""

    async def load_decision(
        self, operation: Operation, path: str, parameters: dict[str, Any] | None = None
    ) -> Decision:
        """Return the pipeline's decision on a request."""

    def has_same_rules_for_children(self, folder: str) -> bool:
        """Return True only if the same rule applies to all direct children of a folder."""

    async def require_equivalents(
        self, request: Request, equivalents: Iterable[Query], *, needs_grants: bool = True
    ) -> None:
        """Raise PolicyDenied if the rules for an equivalent restrict the request."""


class AuthorizerSource(Protocol):
    """The part of the core's `Authorizers` that the identity engine uses."""

    async def load(self, request: Request) -> EquivalentAuthorizer:
        """Return the authorizer of a request's caller."""

    async def load_for_token(self, entry: TokenEntry, identity_policies: tuple[str, ...]) -> EquivalentAuthorizer:
        """Return the authorizer of any token."""


class IdentityName(Text):
    """The name of an entity or group. It is case-insensitive, and responses preserve its original case."""

    __slots__ = ()
    fold = staticmethod(lowercase_name)


class IdentityEngine(Engine):
    """The `identity/` engine. Its records are in the node's identity store, not in the mount's own storage."""

    def __init__(
        self,
        context: MountContext,
        store: IdentityStore,
        find_mount: Callable[[str], Mount | None],
        auth_types: Callable[[], Collection[str]],
        find_vault_grant: FindVaultGrant,
        offboarder: Offboarder | None,
        policies: PolicyStore | None,
        authorizers: AuthorizerSource | None,
        count_scim_problem: Callable[[str, str], None],
        end_entity_access: Callable[[Transaction, Entity], None],
        prepare_entity_deletion: Callable[[Transaction, Entity], None],
        block_former_users: Callable[[Transaction, list[Entity]], None],
    ) -> None:
        """Keep the store and the callbacks that query mounts and tokens."""
        super().__init__(context)
        self.store = store
        self.find_mount = find_mount
        self.auth_types = auth_types
        self.find_vault_grant = find_vault_grant
        self._offboarder = offboarder
        self._policies = policies
        self._authorizers = authorizers
        self.count_scim_problem = count_scim_problem
        self.end_entity_access = end_entity_access
        self.prepare_entity_deletion = prepare_entity_deletion
        self.block_former_users = block_former_users

    async def load_authorizer(self, request: Request) -> EquivalentAuthorizer:
        """Return the authorizer of a request's caller."""
        return await self._require_authorizers().load(request)

    async def load_token_authorizer(self, token: TokenEntry) -> EquivalentAuthorizer:
        """Return the authorizer of a token that belongs to one of the namespace's entities."""
        return await self._require_authorizers().load_for_token(token, self.store.get_policies(token.entity_id))

    def _require_authorizers(self) -> AuthorizerSource:
        if self._authorizers is None:
            raise Internal("the identity engine runs without an authorizer")
        return self._authorizers

    @property
    def policies(self) -> PolicyStore:
        """Return the namespace's policies, to find the names that they refer to."""
        if self._policies is None:
            raise Internal("the identity engine runs without a policy store")
        return self._policies

    def start_offboarding(self, tx: Transaction, entity: Entity) -> Entity:
        """Disable an entity and invalidate its tokens for good. Return the entity as stored. Raises BadRequest.

        Call `finish_offboarding` after the commit. The entity may be deleted in the same transaction.
        """
        return self.offboarder.start(tx, entity)

    async def finish_offboarding(self, entity_id: str) -> bool:
        """Revoke what an offboarded entity still holds. Return False if that takes too long; a task then continues."""
        return await self.offboarder.finish(entity_id)

    @property
    def offboarder(self) -> Offboarder:
        """Return the service that finds and revokes what entities hold."""
        if self._offboarder is None:
            raise Internal("the identity engine runs without a token store, and cannot offboard")
        return self._offboarder

    def require_auth_mount(self, accessor: str) -> Mount:
        """Return the auth mount with this accessor. Raise BadRequest if there is none."""
        mount = self.find_mount(accessor)
        if mount is None or not mount.is_auth:
            raise BadRequest(f'invalid mount accessor "{accessor[:128]}"')
        return mount

    def get_mount_path(self, accessor: str) -> str:
        """Return the path of the mount with this accessor, or "" if it no longer exists."""
        mount = self.find_mount(accessor)
        return "" if mount is None else mount.path


def is_printable_name(name: str) -> bool:
    """Return whether a name has only printable characters, and the spaces and joiners that some scripts need."""
    return name.isprintable() or _SPACES_AND_JOINERS.sub("", name).isprintable()


def validate_name(name: str) -> str:
    """Return the name unchanged. Raise BadRequest if it is too long or not printable."""
    if len(name.encode("utf-8", "surrogatepass")) > NAME_BYTES_MAX or not is_printable_name(name):
        raise BadRequest("the name is too long or contains unprintable characters")
    return name


def validate_metadata(metadata: dict[str, str]) -> dict[str, str] | None:
    """Return the metadata unchanged, or None if it is empty. Raise BadRequest if it exceeds a limit."""
    if len(metadata) > METADATA_KEYS_MAX:
        raise BadRequest(f"metadata can contain at most {METADATA_KEYS_MAX} key/value pairs")
    for key, value in metadata.items():
        if not 0 < len(key.encode()) <= METADATA_KEY_BYTES_MAX:
            raise BadRequest(f"a metadata key must have between 1 and {METADATA_KEY_BYTES_MAX} bytes")
        if len(value.encode()) > METADATA_VALUE_BYTES_MAX:
            raise BadRequest(f"a metadata value can have at most {METADATA_VALUE_BYTES_MAX} bytes")
    return metadata or None


def normalize_policies(names: list[str]) -> tuple[str, ...]:
    """Return policy names lowercased, deduplicated and sorted. Raise BadRequest if they include `root`."""
    policies = sanitize_policies(names)
    if "root" in policies:
        raise BadRequest("policies cannot contain root")
    return policies


def parse_policy_changes(names: list[str]) -> dict[str, Any]:
    """Return the entity or group fields to store for a request's `policies`. Raises BadRequest."""
    policies, display_policies = normalize_policies(names), tuple(sorted(set(names) - {""}))
    return {"policies": policies, "policies_as_given": () if display_policies == policies else display_policies}


def parse_record_changes(request: Request) -> dict[str, Any]:
    """Return the name, metadata and policies that a request sets on an entity or group. Raises BadRequest."""
    changes: dict[str, Any] = {}
    if request.get("name"):
        changes["name"] = validate_name(request.fields["name"])
    if request.has("metadata"):
        changes["metadata"] = validate_metadata(request.fields["metadata"])
    if request.has("policies"):
        changes |= parse_policy_changes(request.fields["policies"])
    return changes


async def list_record_names(engine: IdentityEngine, request: Request, index_prefix: str) -> Response | None:
    """List a page of the name index of entities or groups, with the names in their original case."""
    view = engine.store.view
    after, limit = request.page
    page = view.list_page(index_prefix, encode_name(after) if after else "", limit)
    return listing(
        [unpack_pair(value)[1] async for key in iter_time_sliced(page) if (value := view.get(index_prefix + key))]
    )


def describe_policies(record: Entity | Group) -> list[str]:
    """Return the policy names as the client wrote them, or the normalized ones if these have changed since.

    A merge, an import or an older node changes `policies` without updating `policies_as_given`.
    """
    display_policies, policies = record.policies_as_given, record.policies or ()
    return list(display_policies if sanitize_policies(display_policies) == policies else policies)


def describe_alias(engine: IdentityEngine, alias: Alias) -> dict[str, Any]:
    """Return an alias in API format, as it appears within its entity or group."""
    return {
        "canonical_id": alias.owner,
        "creation_time": format_micros(alias.created),
        "custom_metadata": alias.custom_metadata,
        "id": alias.id,
        "last_update_time": format_micros(alias.updated),
        "local": alias.local,
        "merged_from_canonical_ids": list(alias.merged_from) or None,
        "metadata": alias.metadata,
        "mount_accessor": alias.mount_accessor,
        "mount_path": engine.get_mount_path(alias.mount_accessor),
        "mount_type": alias.mount_type,
        "name": alias.name,
    }


def summarize_alias(engine: IdentityEngine, alias: Alias) -> dict[str, Any]:
    """Return the short form of an alias, for lists of entities and groups."""
    return {
        "id": alias.id,
        "mount_accessor": alias.mount_accessor,
        "mount_path": engine.get_mount_path(alias.mount_accessor),
        "mount_type": alias.mount_type,
        "name": alias.name,
    }
