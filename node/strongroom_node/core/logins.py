"""Completes an auth method's login: resolves the entity, enforces MFA, and issues the token and its lease."""

from collections.abc import Iterable
from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.core.components import Components
from strongroom_node.core.external_groups import get_login_role, select_groups_to_leave
from strongroom_node.core.mounts.router import Route
from strongroom_node.identity import alias_metadata
from strongroom_node.identity.memberships import plan_update
from strongroom_node.identity.mfa.factors import Factors, parse_request_headers
from strongroom_node.identity.mfa.passkeys.challenges import ChallengeScope, Purpose
from strongroom_node.identity.mfa.pending import DeferredUpdates, PendingLogin, PendingLogins
from strongroom_node.identity.mfa.records import Enforcement
from strongroom_node.identity.mfa.self_enrollment import store_new_secrets
from strongroom_node.identity.mfa.services.service import ServiceEnvironment
from strongroom_node.identity.mfa.validator import LoginUser, MFAValidator, matches_login
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, Unavailable
from strongroom_node.sdk.login import Login, require_unchanged
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Auth, Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import responses
from strongroom_node.tokens.login import LoginContext, draft_login_token
from strongroom_node.tokens.tombstones import DeletionGuard

_ENFORCEMENT_SCANS_MAX: Final = 5
"""A scan is repeated only if the entity's groups change during its few milliseconds."""

MFA_REQUIRED: Final = (
    "A login request was issued that is subject to MFA validation. Please make sure to validate the login by sending "
    "another request to mfa/validate endpoint."
)
INLINE_MFA_REQUIRED: Final = (
    "unable to perform inline authentication with login MFA; use the X-Vault-MFA header to specify MFA information on "
    "the inline auth request"
)


class LoginProcessor:
    """Completes logins in this order: entity lookup, MFA, memberships and metadata, TTL limits, token creation."""

    def __init__(self, components: Components) -> None:
        self._components = components
        self.mfa_validator = MFAValidator(components.identity.mfa, ServiceEnvironment(now=components.now))
        self._pending_logins = PendingLogins(components.identity.mfa)

    async def complete_login(self, request: Request, route: Route, response: Response) -> None:
        """Set `response.auth` to the token for `response.login`, or to the login's MFA requirement.

        Raises PermissionDenied if the entity is disabled, or if the MFA credential in the request's header is wrong.
        """
        login, mount = response.login, route.mount
        if not isinstance(login, Login):
            return
        # This cannot be checked earlier, because only its response shows that an external plugin's path is a login.
        if request.inline_entry is not None:
            raise BadRequest("requests with inline authentication cannot generate tokens")
        record_indexes = self._get_record_indexes(mount, login.records)
        guard = self._guard_against_deletion(mount, record_indexes)
        entity_id, updates = await self._resolve_entity(login, route)
        # The generation is read before any further wait, so that an offboarding during the login invalidates its token.
        generation = self._components.identity.resolve(entity_id).generation if entity_id else 0
        login = _apply_display_name_and_ip_binding(login, mount, request.remote_address)
        enforcements = await self._find_enforcements(mount, entity_id, updates)
        if enforcements and not entity_id:
            raise PermissionDenied  # MFA cannot be verified without an entity
        factors = parse_request_headers(request.headers) if enforcements else {}
        if enforcements and not factors:
            if request.is_inline_login:
                note_failure(
                    "The credential is valid, but login MFA requires a second factor, which a test does not check.",
                    "Nothing, if MFA is intended. Log in to see the resulting access.",
                )
                raise PermissionDenied(INLINE_MFA_REQUIRED)
            request_id = await self._pending_logins.store(
                login,
                entity_id,
                path=request.path,
                accessor=mount.accessor,
                address=request.remote_address,
                record_indexes=record_indexes,
                entity_generation=generation,
                group_update=updates.groups,
                metadata_update=updates.metadata,
            )
            constraints = await self.mfa_validator.describe_requirement(enforcements, entity_id)
            response.auth = Auth(mfa_requirement={"mfa_request_id": request_id, "mfa_constraints": constraints})
            response.warn(MFA_REQUIRED)
            return
        if enforcements:
            try:
                user = LoginUser(self._require_identity(entity_id, mount, updates), request.remote_address)
                await self.mfa_validator.validate(enforcements, user, factors)
            except PermissionDenied:
                raise PermissionDenied from None  # as in Vault, only a two-phase login gives the reasons
            self._components.takeover_hold.catch_up.require_not_running()  # its state may lack the used passcode
            if not self._components.identity.is_current(entity_id, generation):  # it may change during an MFA push
                raise PermissionDenied
            require_unchanged(record_indexes, self._get_record_indexes(mount, record_indexes))
        await self._apply_updates(mount, entity_id, updates)
        entry = await self._issue_token(
            login, entity_id, generation, mount, request.path, response, guard, is_inline=request.is_inline_login
        )
        if request.is_inline_login:
            request.inline_entry = entry

    async def resume_after_mfa(self, login_id: str, factors: Factors) -> Response:
        """Validate the MFA credentials of a pending login and issue its token.

        Raises BadRequest if no such login is pending or its user or role has changed, and PermissionDenied with the
        reasons if a credential is wrong.
        """
        components = self._components
        pending_login, mount = self._require_pending_login(login_id)
        entity_id = pending_login.entity_id
        generation = pending_login.entity_generation
        scope = ChallengeScope(Purpose.LOGIN, login_id)
        updates = pending_login.updates
        context = self._require_identity(entity_id, mount, updates)
        user = LoginUser(context, pending_login.address, scope, pending_login.new_secrets)
        enforcements = await self._find_enforcements(mount, entity_id, updates)
        method_ids = await self.mfa_validator.validate(enforcements, user, factors)
        components.takeover_hold.catch_up.require_not_running()  # its state may lack the used passcode
        if await self._pending_logins.consume(login_id) is None:
            raise BadRequest("invalid request ID")
        if entity_id and not components.identity.is_current(entity_id, generation):
            raise PermissionDenied
        require_unchanged(pending_login.record_indexes, self._get_record_indexes(mount, pending_login.record_indexes))
        guard = self._guard_against_deletion(mount, pending_login.record_indexes)
        if new_secrets := {key: secret for key, secret in user.new_secrets.items() if key in method_ids}:
            await store_new_secrets(components.identity.mfa, user.identity.id, new_secrets)
        await self._apply_updates(mount, entity_id, updates)
        response = Response()
        await self._issue_token(pending_login.login, entity_id, generation, mount, pending_login.path, response, guard)
        return response

    def identify_pending_login(self, login_id: str) -> LoginUser:
        """Return the user who has passed the first factor of a pending login. Raises BadRequest or PermissionDenied."""
        pending_login, mount = self._require_pending_login(login_id)
        if not self._components.identity.is_current(pending_login.entity_id, pending_login.entity_generation):
            raise PermissionDenied
        require_unchanged(pending_login.record_indexes, self._get_record_indexes(mount, pending_login.record_indexes))
        context = self._require_identity(pending_login.entity_id, mount, pending_login.updates)
        return LoginUser(context, pending_login.address)

    def _require_pending_login(self, login_id: str) -> tuple[PendingLogin, Mount]:
        pending_login = self._pending_logins.get(login_id)
        mount = None if pending_login is None else self._components.mounts.get_by_accessor(pending_login.accessor)
        if pending_login is None or mount is None:
            raise BadRequest("invalid request ID")
        return pending_login, mount

    def _get_record_indexes(self, mount: Mount, records: Iterable[str]) -> dict[str, int]:
        """Return the log index of the last change to each of a mount's records; 0 for a missing record."""
        view = self._components.scope.view(mount.storage_prefix)
        return {key: view.get_modify_index(key) for key in records}

    def _guard_against_deletion(self, mount: Mount, record_indexes: dict[str, int]) -> DeletionGuard:
        components = self._components
        return DeletionGuard(components.tokens.tombstones, components.scope.view(mount.storage_prefix), record_indexes)

    async def _resolve_entity(self, login: Login, route: Route) -> tuple[str, DeferredUpdates]:
        """Return the caller's entity ID, creating the entity if needed; "" without an alias.

        If MFA could still reject the login, its changes of membership and metadata are returned instead of written,
        because they would apply to the caller's earlier tokens. Raises PermissionDenied.
        """
        if not login.alias:
            return "", DeferredUpdates()
        identity = self._components.identity
        existing_aliases = (
            name for name in login.equivalent_aliases if identity.get_entity_by_alias(route.mount.accessor, name)
        )
        alias_name = next(existing_aliases, login.alias)
        self._require_admission(route.mount, alias_name, login.former_aliases)
        ids_to_leave = await select_groups_to_leave(identity, self._components.descendants, route, login)
        role = get_login_role(login)
        may_need_mfa = identity.mfa.has_enforcements()
        entity_id = await identity.ensure_entity(
            route.mount,
            alias_name,
            login.alias_metadata,
            None if may_need_mfa else login.groups,
            is_user_input="{username}" in route.type.login_path or route.type.is_case_insensitive,
            former_names=login.former_aliases,
            custom_metadata=login.token.alias_custom_metadata,
            groups_to_leave=() if may_need_mfa else ids_to_leave,
            role=role,
            defers_metadata=may_need_mfa,
        )
        if login.former_aliases:  # the alias with a former name may have been another caller's
            self._require_admission(route.mount, alias_name, ())
        if not identity.is_active(entity_id):
            note_failure("The credential is valid, but its entity is disabled.", f"Enable the entity {entity_id}.")
            raise PermissionDenied
        if not may_need_mfa:
            return entity_id, DeferredUpdates()
        accessor = route.mount.accessor
        metadata = dict(login.alias_metadata) or None
        custom_metadata = dict(login.token.alias_custom_metadata or {})
        return entity_id, DeferredUpdates(
            plan_update(identity.view, accessor, entity_id, login.groups, ids_to_leave, role),
            alias_metadata.plan_update(identity.get_entity(entity_id), accessor, metadata, custom_metadata),
        )

    async def _apply_updates(self, mount: Mount, entity_id: str, updates: DeferredUpdates) -> None:
        if updates.metadata is not None:
            await self._components.identity.update_alias_metadata(entity_id, updates.metadata)
        if (update := updates.groups) is not None:
            await self._components.identity.sync_external_groups(
                mount, entity_id, update.names_to_join, groups_to_leave=update.ids_to_leave, role=update.role
            )

    def _require_admission(self, mount: Mount, alias_name: str, former_names: tuple[str, ...]) -> None:
        if not self._components.identity.is_login_admitted(mount.accessor, alias_name, former_names):
            note_failure(
                "The credential is valid, but a SCIM client rejects the logins of users that are not provisioned.",
                "Assign the person at the provider, and compare the client's alias_attribute with the login's name.",
            )
            raise PermissionDenied("your identity provider has not provisioned this user")

    async def _find_enforcements(self, mount: Mount, entity_id: str, updates: DeferredUpdates) -> list[Enforcement]:
        """Return the enforcements that match a login, by their targets and the entity's groups at the same moment.

        With earlier groups, an entity that moves from one enforced group to another could match neither enforcement.
        """
        mfa = self._components.identity.mfa
        if not mfa.has_enforcements():
            return []
        for _ in range(_ENFORCEMENT_SCANS_MAX):
            identity_ids = self._list_identity_ids(entity_id, mount, updates)
            scan = await mfa.scan_enforcements(select=partial(matches_login, mount, identity_ids))
            if identity_ids == self._list_identity_ids(entity_id, mount, updates):
                return list(scan.finish().values())
        raise Unavailable("the entity's groups kept changing during the login; try again")

    def _list_identity_ids(self, entity_id: str, mount: Mount, updates: DeferredUpdates) -> frozenset[str]:
        """Return the IDs by which an enforcement can target an entity. Raise PermissionDenied unless it is active."""
        if not entity_id:
            return frozenset()
        entity = self._components.identity.resolve(entity_id)
        if not entity.is_active:
            raise PermissionDenied
        context = self._require_identity(entity_id, mount, updates)
        return frozenset([context.id, *entity.merged_ids, *[group.id for group in context.groups]])

    def _require_identity(self, entity_id: str, mount: Mount, updates: DeferredUpdates) -> IdentityContext:
        context = self._components.identity.get_template_context(entity_id)
        if context is None:
            raise PermissionDenied
        if updates.metadata is not None:  # a method's username_format may read it
            context = alias_metadata.preview(context, updates.metadata)
        if updates.groups is not None:
            context = self._components.identity.preview_groups(context, mount, updates.groups)
        return context

    async def _issue_token(
        self,
        login: Login,
        entity_id: str,
        generation: int,
        mount: Mount,
        path: str,
        response: Response,
        guard: DeletionGuard,
        *,
        is_inline: bool = False,
    ) -> TokenEntry:
        components = self._components
        identity_policies = components.identity.get_policies(entity_id) if entity_id else ()
        mount = components.mounts.require_mounted(mount, path)
        token_type = "batch" if is_inline else mount.config.token_type
        context = LoginContext(path, token_type, components.mounts.get_mount_ttl_limits(mount), generation)
        draft = draft_login_token(login, entity_id, identity_policies, context, components.now())
        tokens = components.tokens
        token, entry = tokens.create_inline(draft.entry) if is_inline else await tokens.create(draft.entry, guard=guard)
        components.usage.requests.count_login(entry)
        response.auth = responses.build_auth(entry, token, identity_policies)
        response.warnings.extend(draft.warnings)
        if login.token.num_uses and mount.is_external and mount.config.token_type == "batch":
            # A login is the first sight of an external plugin's role, whose write could not be rejected.
            response.warn(
                "token_num_uses has no effect: the mount issues only batch tokens, whose uses are not counted"
            )
        return entry


def _apply_display_name_and_ip_binding(login: Login, mount: Mount, address: str) -> Login:
    """Prefix the login's display name with its mount, and bind the token to the address if configured.

    Unprintable characters are replaced: callers may choose their names, and engines pass them to external systems,
    where a NUL terminates a string.
    """
    name = f"{mount.path.removeprefix('auth/')}{login.display_name}".rstrip("/").replace("/", "-")
    if not name.isprintable():
        name = "".join([character if character.isprintable() else "_" for character in name])
    token = login.token
    if token.strictly_bind_ip:
        token = replace(token, bound_cidrs=parse_cidrs([address]))
    return replace(login, display_name=name, token=token)
