"""`sys/control-group/` and `sys/config/control-group`: inspect, approve and deny requests that wait for approval."""

import asyncio
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.core.approvals.records import ControlGroupConfig, Participant, PendingRequest
from strongroom_node.core.approvals.redaction import redact_values
from strongroom_node.core.approvals.step import REASON_CHARACTERS_MAX, require_printable_reason
from strongroom_node.core.components import Components
from strongroom_node.policy.acl import ACL
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Duration, Field, Text
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.self_service import authorize_self_service, deny_request
from strongroom_storage.transaction import Transaction

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

AUTHORIZATIONS_MAX: Final = 128
"""Maximum authorizations of one request. Each approval check looks up every approver's entity."""

_LISTING_BATCH_SIZE: Final = 16
"""Number of requests that a listing processes before it yields to the event loop. A batch takes about 1 ms."""


class _Reviewer:
    """The caller of a control group path, with checks of its role in a pending request: requester or approver."""

    def __init__(self, components: Components, request: Request, acl: ACL, reason: str = "") -> None:
        if request.auth is None:
            raise PermissionDenied
        self._approvals = components.approvals
        self._token_key = request.auth.key
        self.participant = components.approvals.approvers.identify(request.auth, components.now(), reason)
        decision = acl.check(Operation.UPDATE, "sys/control-group/authorize", {"accessor": ""})
        self._has_capability = decision.allowed or decision.is_conditional

    def is_requester(self, pending: PendingRequest) -> bool:
        """Return whether the caller has the requester's token or entity."""
        is_same_entity = self._approvals.approvers.is_same_entity(self.participant, pending.requester)
        return is_same_entity or self._token_key == pending.requester_token_key

    def is_approver(self, pending: PendingRequest) -> bool:
        """Return whether the caller's policies and groups let it approve a request, whatever the request's state."""
        approvers = self._approvals.approvers
        return self._has_capability and any(
            approvers.may_approve(self.participant, pending, factor) for factor in pending.factors
        )

    def has_approved(self, pending: PendingRequest) -> bool:
        """Return whether the caller's entity has already approved the request."""
        approvers = self._approvals.approvers
        return any(approvers.is_same_entity(self.participant, approver) for approver in pending.authorizations)

    def describe(self, pending: PendingRequest) -> dict[str, Any]:
        """Format a request without its data."""
        approvers = self._approvals.approvers
        approvers_by_factor = [approvers.list_counted_authorizations(pending, factor) for factor in pending.factors]
        is_approved = approvers.is_approved(pending, pending.factors)
        denial = pending.denial
        return {
            "accessor": pending.accessor,
            "status": "denied" if denial is not None else "approved" if is_approved else "pending",
            "approved": is_approved,
            "request_path": pending.path,
            "request_operation": pending.operation.value,
            "request_entity": {
                "id": pending.requester.entity_id,
                "ID": pending.requester.entity_id,  # OpenBao's spelling
                "name": pending.requester.entity_name,
            },
            "request_display_name": pending.display_name,
            "reason": pending.requester.reason,
            "creation_time": format_micros(seconds_to_micros(pending.requester.time)),
            "expire_time": format_micros(seconds_to_micros(pending.expire_time)),
            "authorizations": [
                _describe_participant(approver)
                for approver in pending.authorizations
                if any(approver in factor_approvers for factor_approvers in approvers_by_factor)
            ],
            "factors": [
                {
                    "name": factor.name,
                    "group_names": list(factor.group_names),
                    "group_ids": list(factor.group_ids),
                    "approvals": factor.approvals,
                    "approved_by": len(factor_approvers),
                }
                for factor, factor_approvers in zip(pending.factors, approvers_by_factor, strict=True)
            ],
            "denial": None if denial is None else {**_describe_participant(denial), "reason": denial.reason},
            "is_requester": self.is_requester(pending),
            "can_authorize": denial is None and self.is_approver(pending) and not self.has_approved(pending),
        }


def _describe_participant(participant: Participant) -> dict[str, str]:
    time = format_micros(seconds_to_micros(participant.time))
    return {"entity_id": participant.entity_id, "entity_name": participant.entity_name, "time": time}


async def _load_acl(components: Components, request: Request) -> ACL:
    if request.auth is None:
        raise PermissionDenied
    return await components.acl_resolver.load_acl(request.auth, request.identity_policies)


async def _authorize_reviewer(components: Components, request: Request, reason: str = "") -> _Reviewer:
    """Allow any token unless a policy denies the path. Control group and MFA requirements are ignored here."""
    acl = await authorize_self_service(components, request, ignores_conditions=True)
    return _Reviewer(components, request, acl, reason)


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


async def read_request(engine: "SystemEngine", request: Request) -> Response:
    """Return the state of a request. Redact its data unless the caller may read the request's path without approval."""
    components = engine.components
    acl = await _load_acl(components, request)
    pending = _find_pending(components, request)
    description = _Reviewer(components, request, acl).describe(pending)
    data, path = components.approvals.store.read_data(pending), pending.path
    if (canonicalizer := components.router.find_canonicalizer(path)) is not None:
        acl, path = (
            await components.acl_resolver.load_canonical_acl(acl, canonicalizer),
            canonicalizer.canonicalize(path),
        )
    is_readable = acl.check(Operation.READ, path).allowed
    return Response(data={**description, "request_data": (data if is_readable else redact_values(data)) or None})


async def list_pending(engine: "SystemEngine", request: Request) -> Response:
    """Return the requests that the caller has sent or may approve."""
    components, store = engine.components, engine.components.approvals.store
    reviewer = await _authorize_reviewer(components, request)
    descriptions = []
    for number, key in enumerate(store.list_keys(), 1):
        pending = store.find_by_key(key)
        if pending is not None and (reviewer.is_requester(pending) or reviewer.is_approver(pending)):
            descriptions.append(reviewer.describe(pending))
        if not number % _LISTING_BATCH_SIZE:
            await asyncio.sleep(0)
    return Response(data={"requests": descriptions})


async def authorize_request(engine: "SystemEngine", request: Request) -> Response:
    """Record the caller's approval. As in OpenBao, it is ignored if the caller is in no approver group."""
    components, store = engine.components, engine.components.approvals.store
    reviewer = _Reviewer(components, request, await _load_acl(components, request))
    caller, approvers, warnings = reviewer.participant, components.approvals.approvers, []
    with store.view.transaction() as tx:
        pending = _find_pending(components, request, tx)
        if pending.denial is not None:
            raise BadRequest("the request was denied")
        if not any(approvers.is_member(caller, factor) for factor in pending.factors):
            warnings.append("the approval does not count: the caller is not a member of any approver group")
        elif not any(approvers.may_approve(caller, pending, factor) for factor in pending.factors):
            raise BadRequest("token owner cannot be approver")
        elif reviewer.has_approved(pending):
            raise BadRequest("approver has already authorized")
        elif len(pending.authorizations) >= AUTHORIZATIONS_MAX:
            raise BadRequest(f"a request can have at most {AUTHORIZATIONS_MAX} authorizations")
        else:
            pending = replace(pending, authorizations=(*pending.authorizations, caller))
            store.put_in_transaction(tx, pending)
            components.approvals.emit_event(tx, "authorize", pending, caller)
        is_approved = approvers.is_approved(pending, pending.factors)
    await tx.commit()
    return Response(data={"approved": is_approved}, warnings=warnings)


async def deny_or_withdraw_request(engine: "SystemEngine", request: Request) -> None:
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
        elif pending.denial is None:
            pending = replace(pending, denial=reviewer.participant)
            store.put_in_transaction(tx, pending)
            components.approvals.emit_event(tx, "deny", pending, reviewer.participant)
    await tx.commit()


async def read_config(engine: "SystemEngine", _request: Request) -> Response:
    """Return the namespace's settings."""
    return Response(data={"max_ttl": int(engine.components.approvals.store.get_config().max_ttl)})


async def write_config(engine: "SystemEngine", request: Request) -> None:
    """Set the maximum TTL of new pending requests."""
    if request.has("max_ttl"):
        await engine.components.approvals.store.write_config(ControlGroupConfig(request.get("max_ttl", 0.0)))


async def delete_config(engine: "SystemEngine", _request: Request) -> None:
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
        help="List the requests that the caller has sent or may approve.",
    ),
    Path("control-group/authorize", fields=_ACCESSOR, update=authorize_request, help="Approve a request."),
    Path(
        "control-group/deny",
        fields={**_ACCESSOR, "reason": Text("Shown to the requester.", max_length=REASON_CHARACTERS_MAX)},
        update=deny_or_withdraw_request,
        any_token=True,
        frees_storage=True,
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
