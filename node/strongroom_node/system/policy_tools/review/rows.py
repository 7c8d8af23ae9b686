"""The rows of an access review: one for each different access that a principal's logins and tokens give."""

from collections.abc import AsyncIterator, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.policy import capability
from strongroom_node.policy.access import Access
from strongroom_node.policy.samples import Grant, select_narrower_access
from strongroom_node.sdk.concurrency.pacing import Pacer, iter_time_sliced
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.policy_tools.credentials import VERDICTS_WIDEST_FIRST, Credential, Verdict
from strongroom_node.system.policy_tools.holders import PolicyHolder
from strongroom_node.system.policy_tools.principals import Principal, PrincipalFilter
from strongroom_node.system.policy_tools.review.folder_access import CREATE_TOKEN_PREFIX, FolderAccess
from strongroom_node.system.policy_tools.review.folder_usage import FolderUsage
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.tokens.policies import ROOT_POLICY

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class _Access(NamedTuple):
    """A grant, and the group or token role that supplies its policy."""

    grant: Grant
    via: str = ""
    via_path: str = ""
    is_counted: bool = True
    """Whether the requests with this access are counted for the principal."""


class RowBuilder:
    """Collects the rows of one page, and counts those that the caller may not see."""

    def __init__(
        self, engine: SystemEngine, authorizer: Authorizer, folder: str, usage: FolderUsage, *, hidden_count: int
    ) -> None:
        self._components = engine.components
        self._authorizer = authorizer
        self._paths = PathFilter(authorizer)
        self._filter = PrincipalFilter(engine.components, authorizer, self._paths)
        self._folder = folder
        self._access = FolderAccess(engine, folder)
        self._usage = usage
        self._pacer = Pacer()
        self._token_roles: dict[str, PolicyHolder] = {}
        self._is_policy_readable: dict[str, bool] = {}
        self.rows: list[dict[str, Any]] = []
        self.hidden_count = hidden_count

    async def load_token_roles(self, records: Iterable[PolicyHolder]) -> None:
        """Select the token roles that allow a policy with a rule for the folder."""
        async for record in iter_time_sliced(record for record in records if record.is_token_role):
            if await self._access.list_rules(record.policy_names):
                self._token_roles[record.name] = record

    async def add_rows(self, principal: Principal) -> None:
        """Add a row for each access, with the credential that gives it most certainly, and a login before a token."""
        results: dict[_Access, tuple[Verdict, Credential]] = {}
        evaluated = set()
        for credential in principal.credentials:
            may_be_restricted = await self._access.has_restrictions(credential.unknown_policies)
            caveat = credential.find_caveat(may_be_restricted=may_be_restricted)
            if (signature := (frozenset(credential.entry.policies), caveat, credential.may_create_tokens)) in evaluated:
                continue  # most tokens are like their login
            evaluated.add(signature)
            async for access in self._iter_access(principal, credential):
                result = (caveat or access.grant.access, credential)
                results[access] = min(results.get(access, result), result, key=_rank_verdict)
        for access, (verdict, credential) in results.items():
            await self._pacer.add_work()
            if await self._is_visible(principal, credential, access):
                self.rows.append(await self._build_row(principal, credential, access, verdict))
            else:
                self.hidden_count += 1

    async def _iter_access(self, principal: Principal, credential: Credential) -> AsyncIterator[_Access]:
        """Yield the access of a credential's own policies, and of the token roles that it may use."""
        if credential.is_live and credential.entry.is_root:
            yield _Access(Grant(self._folder + "*", ROOT_POLICY, Access.ALLOWED, capability.ALL))
            return
        if principal.is_token_role:
            for grant in await self._list_child_grants(principal, credential, credential.policies):
                yield _Access(grant)
            return
        grants = await self._list_grants(principal, credential)
        sources = await principal.map_policy_sources(self._components) if grants else {}
        for grant in grants:
            for group in _list_sources(grant.policy, credential, sources):
                yield _Access(grant, group, group and f"identity/group/name/{group}")
        context = self._components.identity.get_template_context(credential.entry.entity_id)
        roles = self._token_roles if credential.may_create_tokens else {}
        conditions = await self._access.decide_token_roles(credential.policies, context, roles)
        for name, condition in conditions.items():
            role = self._token_roles[name]
            parent = Credential(TokenEntry(key="")) if role.is_orphan else credential  # an orphan has no entity
            for grant in await self._list_child_grants(principal, parent, role.policy_names):
                narrowed = grant._replace(access=select_narrower_access(grant.access, condition))
                is_counted = principal.kind == "entity" and not role.is_orphan
                yield _Access(narrowed, CREATE_TOKEN_PREFIX + name, role.path, is_counted)

    async def _list_grants(self, principal: Principal, credential: Credential) -> list[Grant]:
        context = self._components.identity.get_template_context(credential.entry.entity_id)
        return await self._access.list_grants(credential, context, has_unknown_entity=principal.has_unknown_entity)

    async def _list_child_grants(self, principal: Principal, parent: Credential, names: Iterable[str]) -> list[Grant]:
        """Decide each policy alone, because the creator of a token may omit the others, with their `deny` rules."""
        return [
            grant
            async for name in iter_time_sliced(names)
            if await self._access.list_rules((name,))
            for grant in await self._list_grants(
                principal, parent._replace(entry=replace(parent.entry, policies=(name,)))
            )
            if grant.policy == name
        ]

    async def _is_visible(self, principal: Principal, credential: Credential, access: _Access) -> bool:
        policy = access.grant.policy
        if policy not in self._is_policy_readable:
            decision = await self._authorizer.load_decision(Operation.READ, f"sys/policies/acl/{policy}")
            self._is_policy_readable[policy] = decision.allowed
        return (
            self._is_policy_readable[policy]
            and self._filter.is_visible(principal, credential, (policy,))
            and (not access.via_path or self._paths.is_visible(access.via_path))
        )

    async def _build_row(
        self, principal: Principal, credential: Credential, access: _Access, verdict: Verdict
    ) -> dict[str, Any]:
        grant = access.grant
        is_root = grant.policy == ROOT_POLICY
        usage_keys = principal.usage_keys if access.is_counted and grant.access is not Access.TEMPLATED else ()
        last_activity = self._components.usage.last_activity
        return {
            "identity": principal.name,
            "kind": principal.kind,
            "entity_id": principal.entity.id if principal.entity else "",
            "path": grant.path,
            "capabilities": [ROOT_POLICY] if is_root else list(capability.list_capabilities(grant.capabilities)),
            "access": verdict.value,
            "policy": grant.policy,
            "via": access.via,
            "last_used": await self._usage.find_last_use(usage_keys, grant, self._paths),
            "last_active": await self._usage.find_last_activity(principal.usage_keys, last_activity),
            "source": credential.source,
            "created_by": self._filter.format_creators(credential),
        }


def _rank_verdict(result: tuple[Verdict, Credential]) -> int:
    return VERDICTS_WIDEST_FIRST.index(result[0])


def _list_sources(policy: str, credential: Credential, entity_sources: Mapping[str, list[str]]) -> list[str]:
    """Return the groups that supply a policy, and "" if the token or the entity has it itself."""
    return (
        ["", *entity_sources.get(policy, ())]
        if policy in credential.entry.policies
        else entity_sources.get(policy, [""])
    )
