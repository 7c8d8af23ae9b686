"""`sys/control-group/` and `sys/config/control-group`: inspect, approve and deny requests that wait for approval."""

from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.core.approvals.audience import EVENT_PATH, is_in_audience
from strongroom_node.core.approvals.records import ControlGroupConfig, Participant, PendingRequest
from strongroom_node.core.approvals.redaction import select_kv_content, select_safe_data
from strongroom_node.core.approvals.step import REASON_CHARACTERS_MAX, require_printable_reason
from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.identity.mfa.factors import parse_payload
from strongroom_node.namespaces.acl import is_granted_by_exact_rule
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Duration, Field, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.mfa.passkeys import PROOF_PAYLOAD, verify_approval
from strongroom_node.system.self_service import authorize_self_service, deny_request
from strongroom_storage.transaction import Transaction

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

AUTHORIZATIONS_MAX: Final = 128
"""Maximum authorizations of one request. Each approval check looks up every approver's entity."""


class _Reviewer:
    """The caller of a control group path, with checks of its role in a pending request: requester or approver."""

    def __init__(self, components: Components, request: Request, authorizer: Authorizer, reason: str = "") -> None:
        if request.auth is None:
            raise PermissionDenied
        self._approvals = components.approvals
        self._token_key = request.auth.key
        self.participant = components.approvals.approvers.identify(request.auth, components.now(), reason)
        self._has_capability = _may_authorize(authorizer)

    def is_requester(self, pending: PendingRequest) -> bool:
        """Return whether the caller has the requester's token, its entity, or the entity of one of its creators."""
        has_same_token = self._token_key == pending.requester_token_key
        return has_same_token or self._approvals.approvers.is_requester(self.participant, pending)

    def is_approver(self, pending: PendingRequest) -> bool:
        """Return whether the caller's policies and groups let it approve a request, whatever the request's state."""
        return self._has_capability and self._approvals.approvers.may_approve(self.participant, pending)

    def has_approved(self, pending: PendingRequest) -> bool:
        """Return whether the caller's entity has already approved the request."""
        approvers = self._approvals.approvers
        return any(approvers.is_same_entity(self.participant, approver) for approver in pending.authorizations)

    def _describe_participant(self, participant: Participant) -> dict[str, str]:
        return {
            "entity_id": participant.entity_id,
            "entity_name": participant.entity_name,
            "entity_display_name": self._approvals.approvers.format_name(participant),
            "time": format_rfc3339(participant.time),
        }

    def describe(self, pending: PendingRequest) -> dict[str, Any]:
        """Format a request without its data."""
        tally = self._approvals.approvers.count_approvals(pending, pending.factors, pending.authorizations)
        denial = pending.denial
        format_name = self._approvals.approvers.format_name
        return {
            "accessor": pending.accessor,
            "status": "denied" if denial is not None else "approved" if tally.is_approved else "pending",
            "approved": tally.is_approved,
            "request_path": pending.path,
            "request_operation": pending.operation.value,
            "request_entity": {
                "id": pending.requester.entity_id,
                "ID": pending.requester.entity_id,  # OpenBao's spelling
                "name": pending.requester.entity_name,
            },
            "request_entity_display_name": format_name(pending.requester),
            "request_creators": [
                {"id": creator.entity_id, "name": creator.entity_name, "display_name": format_name(creator)}
                for creator in pending.creators
                if creator.entity_id
            ],
            "is_requester_unknown": pending.is_requester_unknown,
            "request_display_name": pending.display_name,
            "reason": pending.requester.reason,
            "creation_time": format_rfc3339(pending.requester.time),
            "expire_time": format_rfc3339(pending.expire_time),
            "authorizations": [self._describe_participant(approver) for approver in tally.approvers],
            "factors": [
                {
                    "name": factor.name,
                    "group_names": list(factor.group_names),
                    "group_ids": list(factor.group_ids),
                    "approvals": factor.approvals,
                    "approved_by": count,
                    "require_passkey": factor.require_passkey,
                }
                for factor, count in zip(pending.factors, tally.counts, strict=True)
            ],
            "denial": None if denial is None else {**self._describe_participant(denial), "reason": denial.reason},
            "require_passkey": self._approvals.approvers.needs_passkey(self.participant, pending),
            "is_requester": self.is_requester(pending),
            "can_authorize": denial is None and self.is_approver(pending) and not self.has_approved(pending),
        }


def _may_authorize(authorizer: Authorizer) -> bool:
    decision = authorizer.decide(Operation.UPDATE, "sys/control-group/authorize", {"accessor": ""})
    return decision.is_granted


def may_see_event(components: Components, entry: TokenEntry, authorizer: Authorizer, audience: tuple[str, ...]) -> bool:
    """Return whether a subscriber is the requester or a possible approver. An older node's event has no audience.

    A tenant cannot create webhooks, so `sudo` on the exact path lets its notifier receive every request's events.
    """
    if authorizer.has_sudo(Operation.LIST, EVENT_PATH) and authorizer.is_named_by_rule(Operation.LIST, EVENT_PATH):
        return True
    approvers = components.approvals.approvers
    caller = approvers.identify(entry, components.now())
    return is_in_audience(approvers, audience, caller, entry.key, may_authorize=_may_authorize(authorizer))


async def _authorize_reviewer(components: Components, request: Request, reason: str = "") -> _Reviewer:
    """Allow any token unless a policy denies the path. Control group and MFA requirements are ignored here."""
    authorizer = await authorize_self_service(components, request, ignores_conditions=True)
    return _Reviewer(components, request, authorizer, reason)


def _find_pending(components: Components, request: Request, tx: Transaction | None = None) -> PendingRequest:
    """Return the pending request that the field `accessor` names, read through `tx` if given. Raises BadRequest."""
    if not request.get("accessor"):
        raise BadRequest("missing accessor")
    store = components.approvals.store
    pending = store.find_by_accessor(request.get("accessor"))
    if pending is not None and tx is not None:
        pending = store.get_in_transaction(tx, pending.key)
    if pending is None:
        raise BadRequest("invalid accessor")
    return pending


async def read_request(engine: SystemEngine, request: Request) -> Response:
    """Return the state and the safe fields of a request to its requester, an approver, an approval service or root."""
    components = engine.components
    authorizer = await components.authorizers.load(request)
    pending = _find_pending(components, request)
    reviewer = _Reviewer(components, request, authorizer)
    is_participant = reviewer.is_requester(pending) or reviewer.is_approver(pending)
    if not (authorizer.is_root or is_participant or _is_approval_service(authorizer, request)):
        raise deny_request(request)
    return Response(data={**reviewer.describe(pending), **_describe_data(components, authorizer, pending)})


def _is_approval_service(authorizer: Authorizer, request: Request) -> bool:
    """Return whether the caller has `sudo` on all accessors, and a policy that was written to read their requests.

    The rule alone is not enough, because policies for OpenBao give it to every requester and approver.
    """
    has_sudo = authorizer.has_sudo(Operation.LIST, "auth/token/accessors/")
    return has_sudo and authorizer.evaluate(request, is_granted_by_exact_rule)


def _describe_data(components: Components, authorizer: Authorizer, pending: PendingRequest) -> dict[str, Any]:
    """Return the request's safe values, and the content of a KV secret if the caller may read that secret.

    The stored data is filtered again, because earlier releases stored every field that is not marked as secret.
    """
    route = components.router.find(pending.path)
    if route is None:
        return {"request_data": None, "request_secret_fields": []}
    matched = route.match(pending.path[len(route.mount.path) :], pending.operation)
    declaration = None if matched is None else matched[0]
    data = components.approvals.store.read_data(pending)
    content = select_kv_content(route.mount, declaration, data)
    if content and not authorizer.decide(Operation.READ, pending.path).allowed:
        content = {}
    visible_data = select_safe_data(route.mount, declaration, data) | content
    return {"request_data": visible_data or None, "request_secret_fields": list(content)}


async def list_pending(engine: SystemEngine, request: Request) -> Response:
    """Return the requests that the caller has sent or may approve."""
    components, store = engine.components, engine.components.approvals.store
    reviewer = await _authorize_reviewer(components, request)
    descriptions = []
    async for key in iter_time_sliced(store.list_keys()):
        pending = store.find_by_key(key)
        if pending is not None and (reviewer.is_requester(pending) or reviewer.is_approver(pending)):
            descriptions.append(reviewer.describe(pending))
    return Response(data={"requests": descriptions})


async def authorize_request(engine: SystemEngine, request: Request) -> Response:
    """Record the caller's approval. As in OpenBao, it is ignored if the caller is in no approver group."""
    components, store = engine.components, engine.components.approvals.store
    has_used_passkey = False
    if factors := parse_payload(request.get("mfa_payload", {})):
        await verify_approval(engine, request, _find_pending(components, request).accessor, factors)
        has_used_passkey = True
    reviewer = _Reviewer(components, request, await components.authorizers.load(request))
    caller = replace(reviewer.participant, has_used_passkey=has_used_passkey)
    approvers, warnings = components.approvals.approvers, []
    with store.view.transaction() as tx:
        pending = _find_pending(components, request, tx)
        if pending.denial is not None:
            raise BadRequest("the request was denied")
        if not approvers.is_member(caller, pending.factors):
            warnings.append("the approval does not count: the caller is not a member of any approver group")
        elif not approvers.may_approve(caller, pending):
            raise BadRequest("token owner cannot be approver")
        elif reviewer.has_approved(pending):
            raise BadRequest("approver has already authorized")
        elif not has_used_passkey and approvers.needs_passkey(caller, pending):
            raise PermissionDenied(
                "permission denied: this approval requires a passkey; send its assertion in mfa_payload"
            )
        elif len(pending.authorizations) >= AUTHORIZATIONS_MAX:
            raise BadRequest(f"a request can have at most {AUTHORIZATIONS_MAX} authorizations")
        else:
            pending = replace(pending, authorizations=(*pending.authorizations, caller))
            store.put_in_transaction(tx, pending)
            components.approvals.emit_event(tx, "authorize", pending, caller)
        is_approved = approvers.is_approved(pending, pending.factors)
    await tx.commit()
    return Response(data={"approved": is_approved}, warnings=warnings)


async def deny_or_withdraw_request(engine: SystemEngine, request: Request) -> None:
    """Deny a request permanently if the caller may approve it, or delete it if the caller has sent it."""
    components, store = engine.components, engine.components.approvals.store
    reason = request.get("reason", "")
    require_printable_reason(reason)
    reviewer = await _authorize_reviewer(components, request, reason)
    with store.view.transaction() as tx:
        pending = _find_pending(components, request, tx)
        if reviewer.is_requester(pending):
            store.remove_in_transaction(tx, pending)
            components.approvals.emit_event(tx, "withdraw", pending, reviewer.participant)
        elif not reviewer.is_approver(pending):
            raise deny_request(request)
        else:
            components.approvals.deny_in_transaction(tx, pending, reviewer.participant)
    await tx.commit()


async def read_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the namespace's settings."""
    return Response(data={"max_ttl": int(engine.components.approvals.store.get_config().max_ttl)})


async def write_config(engine: SystemEngine, request: Request) -> None:
    """Set the maximum TTL of new pending requests."""
    if request.has("max_ttl"):
        await engine.components.approvals.store.write_config(ControlGroupConfig(request.get("max_ttl", 0.0)))


async def delete_config(engine: SystemEngine, _request: Request) -> None:
    """Restore the default settings."""
    await engine.components.approvals.store.write_config(ControlGroupConfig())


_ACCESSOR: Final[dict[str, Field]] = {"accessor": Text("The accessor of the request's wrapping token.", required=True)}

PATHS: Final = allow_in_namespaces(
    Path(
        "control-group/request",
        fields=_ACCESSOR,
        update=read_request,
        where=Where.ANY_NODE,
        describes_caller=True,
        help="Return the state of a request that needs approval.",
    ),
    Path(
        "control-group/pending",
        read=list_pending,
        any_token=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the requests that the caller has sent or may approve.",
    ),
    Path(
        "control-group/authorize",
        fields={**_ACCESSOR, "mfa_payload": PROOF_PAYLOAD},
        update=authorize_request,
        help="Approve a request.",
    ),
    Path(
        "control-group/deny",
        fields={**_ACCESSOR, "reason": Text("Shown to the requester.", max_length=REASON_CHARACTERS_MAX)},
        update=deny_or_withdraw_request,
        any_token=True,
        frees_storage=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Deny a request, or withdraw the caller's own.",
    ),
    Path(
        "config/control-group",
        fields={"max_ttl": Duration("Maximum time that a request waits for approval; 0 for no limit.")},
        read=read_config,
        update=write_config,
        delete=delete_config,
        setting=True,
        help="Configure control groups.",
    ),
)
