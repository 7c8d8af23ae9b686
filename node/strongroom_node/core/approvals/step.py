"""The approval step of the pipeline: stores a request that needs approval, and later runs it at most once.

An unwrap sends the stored request through the whole pipeline again, with the requester's token. Right before the engine
is called, this step deletes the request and waits for that to commit. Only one of several concurrent unwraps succeeds.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

import msgspec
from multidict import CIMultiDict

from strongroom_node.audit.entry import PENDING_WARNING, ApprovalHold
from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.approvals.approvers import Approvers
from strongroom_node.core.approvals.audience import EVENT_PATH, list_audience
from strongroom_node.core.approvals.records import (
    Participant,
    PendingRequest,
    derive_client_hash,
    list_factors,
    list_mfa_methods,
)
from strongroom_node.core.approvals.redaction import select_kv_content, select_safe_data
from strongroom_node.core.approvals.store import ApprovalStore
from strongroom_node.core.wrapping import INVALID_TOKEN
from strongroom_node.events.sender import ScopedEventSender
from strongroom_node.ha.wire import ForwardedMessageInvalid, decode_request, encode_request
from strongroom_node.policy.permission import Decision
from strongroom_node.sdk.errors import (
    BadRequest,
    DecisionPending,
    InvalidToken,
    PermissionDenied,
    RequestTooLarge,
    Unavailable,
)
from strongroom_node.sdk.internal.envelope import build_envelope_dict
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import APPROVAL_HEADER, EncodedResponse, Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.transaction import Transaction

REASON_HEADER: Final = "X-Strongroom-Reason"
REASON_CHARACTERS_MAX: Final = 1024
"""The maximum length of the reason that a requester or an approver gives: a few sentences."""

DEFAULT_TTL_SECONDS: Final = 24 * 3600.0
"""How long a request waits for approval if its control groups set no TTL, as in Vault."""

STORED_REQUEST_BYTES_MAX: Final = 256 << 10
"""The size limit of a stored request with its headers. It bounds a namespace's pending requests to about 512 MiB."""

NOT_APPROVED: Final = "request needs further approval"
"""Vault's message, which clients match."""

_EVENT_TEXT_BYTES_MAX: Final = 512
"""The size to which each free-text field of an event is truncated, so that all five fit into the event."""


@dataclass(slots=True)
class ApprovalState:
    """The value of `Request.approval`."""

    decision: Decision | None = None
    """The policy decision, if it has control groups."""
    approved: PendingRequest | None = None
    """The request that an unwrap is running."""


class ApprovalStep:
    """Defers and runs one namespace's controlled requests: those that need a control group's approval.

    `run_request` sends a request through the whole pipeline. `find_issuing_namespace_step` returns the
    `ApprovalStep` of the namespace that issued a token, or None for a token of this namespace.
    """

    def __init__(
        self,
        store: ApprovalStore,
        acl_resolver: ACLResolver,
        events: ScopedEventSender,
        now: Callable[[], float],
        run_request: Callable[[Request], Awaitable[Response | None]],
        find_issuing_namespace_step: Callable[[str], ApprovalStep | None],
    ) -> None:
        self.store = store
        self._acl_resolver = acl_resolver
        self._events = events
        self._now = now
        self._run_request = run_request
        self._find_issuing_namespace_step = find_issuing_namespace_step

    @property
    def approvers(self) -> Approvers:
        """Return the current `Approvers`.

        Do not keep the result across an `await`, because an ancestor namespace may be closed in the meantime.
        """
        return Approvers(self._acl_resolver.list_identity_stores())

    def emit_event(self, tx: Transaction, action: str, pending: PendingRequest, actor: Participant) -> None:
        """Add the event `control-group/<action>` to a transaction."""
        if not self._events.is_enabled:
            return
        approvers = self.approvers
        texts = {
            "request_path": pending.path,
            "requester": approvers.format_name(pending.requester) or pending.display_name,
            "entity_name": actor.entity_name,
            "entity_display_name": approvers.format_name(actor),
            "reason": actor.reason,
        }
        metadata = {
            "path": EVENT_PATH,
            "operation": action,
            "modified": "false",
            "accessor": pending.accessor,
            "request_operation": pending.operation.value,
            "approved": "true" if approvers.is_approved(pending, pending.factors) else "false",
            **{name: text.encode()[:_EVENT_TEXT_BYTES_MAX].decode(errors="ignore") for name, text in texts.items()},
        }
        self._events.emit_to_audience(tx, f"control-group/{action}", metadata, list_audience(approvers, pending))

    def deny_in_transaction(self, tx: Transaction, pending: PendingRequest, denier: Participant) -> None:
        """Deny a request permanently, unless it is already denied."""
        if pending.denial is None:
            denied = msgspec.structs.replace(pending, denial=denier)
            self.store.put_in_transaction(tx, denied)
            self.emit_event(tx, "deny", denied, denier)

    # --- in the policy step

    def mark_needs_approval(self, request: Request, decision: Decision) -> None:
        """Mark a request as needing approval. Raises RequestError if it could not run even when approved."""
        declaration = request.declaration
        if declaration is not None and (declaration.where is Where.LOCAL or declaration.streams):
            raise PermissionDenied(
                "permission denied: the request needs approval, which node-local and streaming paths do not support"
            )
        if request.inline_entry is not None:  # the token of an inline login does not outlive the request
            raise BadRequest("a request with inline authentication cannot wait for approval; log in first")
        if request.written:  # the active node stored the request, then failed before returning the wrapping token
            raise Unavailable("the response to a request that needs approval cannot be rebuilt")
        request.approval = ApprovalState(decision, _get_approved_request(request))

    def has_passed_mfa(self, request: Request, decision: Decision) -> bool:
        """Return whether this replays an approved request that had passed all of the decision's MFA methods."""
        approved_request = _get_approved_request(request)
        if approved_request is None or request.auth is None:
            return False
        return set(list_mfa_methods(decision, request.auth)) <= set(approved_request.passed_mfa_methods)

    # --- before the engine is called

    async def defer_or_claim(self, request: Request, mount: Mount) -> Response | None:
        """Defer a request that needs approval and return its response, or claim an approved one and return None.

        Claiming deletes the stored request, so that it runs at most once.
        """
        state: ApprovalState = request.approval
        if request.auth is None:
            raise PermissionDenied
        if state.approved is not None:
            await self._claim(request, request.auth, state.approved.key, state.decision)
            return None
        if state.decision is None:
            raise PermissionDenied
        if _is_report_only(request):
            return _build_approval_required_response(request)
        return await self._defer(request, request.auth, mount, state.decision)

    async def _defer(self, request: Request, entry: TokenEntry, mount: Mount, decision: Decision) -> Response:
        encoded_request = _encode_without_mfa(request)
        # Approvers see the data as it will be decoded for the engine.
        data, declaration = decode_request(encoded_request).data, request.declaration
        data = select_safe_data(mount, declaration, data) | select_kv_content(mount, declaration, data)
        requester = self.approvers.identify(entry, self._now(), _parse_reason(request))
        draft = PendingRequest(
            key="",
            accessor="",
            expire_time=0.0,
            path=request.path,
            operation=request.operation,
            requester=requester,
            requester_token_key=entry.key,
            display_name=entry.display_name,
            client=derive_client_hash(entry, requester.entity_id),
            factors=list_factors(decision, entry),
            passed_mfa_methods=list_mfa_methods(decision, entry),
            creators=self.approvers.identify_creators(entry),
        )
        ttl = min((group.ttl for group in decision.control_groups if group.ttl), default=DEFAULT_TTL_SECONDS)
        ttl = min(ttl, self.store.get_config().max_ttl or ttl)
        with self.store.view.transaction() as tx:
            info, pending = self.store.create_in_transaction(tx, draft, ttl, encoded_request, data)
            self.emit_event(tx, "request", pending, requester)
        await tx.commit()
        hold = ApprovalHold("pending", requester.reason)
        return Response(wrap_info=info, warnings=[PENDING_WARNING], headers={APPROVAL_HEADER: hold.status}, source=hold)

    async def _claim(self, request: Request, entry: TokenEntry, key: str, decision: Decision | None) -> None:
        """Delete an approved request, and wait until that is committed. Raises BadRequest or PermissionDenied."""
        with self.store.view.transaction() as tx:
            pending = self.store.get_in_transaction(tx, key)
            if pending is None:
                raise BadRequest(INVALID_TOKEN)
            self._require_approved(pending)
            # An earlier release may have dropped the creators of the request or of the token, so both are used.
            creators = (*pending.creators, *self.approvers.identify_creators(entry))
            factors = pending.factors if decision is None else list_factors(decision, entry)
            if not self.approvers.is_approved(msgspec.structs.replace(pending, creators=creators), factors):
                raise BadRequest("the required approvals have changed; send the request again")
            if request.operation is not pending.operation:
                raise BadRequest(
                    f'"{pending.operation}" was approved, but the target has been created or deleted since; '
                    "send the request again"
                )
            self.store.remove_in_transaction(tx, pending)
            self.emit_event(tx, "execute", pending, pending.requester)
        await tx.commit()

    def _require_approved(self, pending: PendingRequest) -> None:
        if (denial := pending.denial) is not None:
            reason = f": {denial.reason}" if denial.reason else ""
            raise PermissionDenied(f"request was denied by {self.approvers.format_name(denial)}{reason}")
        if not self.approvers.is_approved(pending, pending.factors):
            raise DecisionPending(NOT_APPROVED)

    # --- for `sys/wrapping/unwrap`

    def is_pending(self, token: str) -> bool:
        """Return whether a token of any namespace is the wrapping token of a request pending approval."""
        return (self._find_issuing_namespace_step(token) or self).store.find_by_token(token) is not None

    async def execute(self, unwrap_request: Request, token: str) -> Response | None:
        """Run the approved request of a wrapping token, and return its encoded response. Raises RequestError."""
        if (issuing_namespace_step := self._find_issuing_namespace_step(token)) is not None:
            return await issuing_namespace_step.execute(unwrap_request, token)
        pending = self.store.find_by_token(token)
        if pending is None:
            raise BadRequest(INVALID_TOKEN)
        self._require_approved(pending)  # a premature unwrap must not cost a use of the requester's token
        request = decode_request(self.store.read_request(pending, token))
        request.id = f"{unwrap_request.id}.1"
        request.remote_address, request.remote_port = unwrap_request.remote_address, unwrap_request.remote_port
        request.approval = ApprovalState(approved=pending)
        try:
            response = await self._run_request(request)
        except InvalidToken:  # replace the error, or an agent would conclude that its own token has expired
            raise PermissionDenied("permission denied: the requester's token is no longer valid") from None
        if response is None or response.raw is not None:
            return response
        status = response.status or (404 if response.missing else 200)
        body = msgspec.json.encode(build_envelope_dict(request.id, response))
        return Response(raw=EncodedResponse(status, body), headers=response.headers)


def _get_approved_request(request: Request) -> PendingRequest | None:
    state: ApprovalState | None = request.approval
    return None if state is None else state.approved


def _is_report_only(request: Request) -> bool:
    """Return whether the caller only wants to learn that approval is needed. Raises BadRequest."""
    value = request.headers.get(APPROVAL_HEADER)
    if value not in (None, "report"):
        raise BadRequest(f'invalid {APPROVAL_HEADER} header: the only supported value is "report"')
    return value is not None


def _build_approval_required_response(request: Request) -> Response:
    """Build the response that reports that approval is required, for a request that is neither stored nor run."""
    hold = ApprovalHold("required")
    warning = f"approval required: the request has not run; send it without {APPROVAL_HEADER} to request approval"
    body = msgspec.json.encode(build_envelope_dict(request.id, Response(warnings=[warning])))
    return Response(raw=EncodedResponse(200, body), headers={APPROVAL_HEADER: hold.status}, source=hold)


def _encode_without_mfa(request: Request) -> bytes:
    """Encode a request without its MFA credentials, which are used up. Raises RequestTooLarge."""
    headers = CIMultiDict(request.headers)
    headers.popall("X-Vault-MFA", None)
    try:
        encoded_request = encode_request(msgspec.structs.replace(request, headers=headers))
    except ForwardedMessageInvalid as error:
        raise BadRequest("the request needs approval, but cannot be stored") from error
    if len(encoded_request) > STORED_REQUEST_BYTES_MAX:
        raise RequestTooLarge(f"a request that needs approval must not exceed {STORED_REQUEST_BYTES_MAX} bytes")
    return encoded_request


def _parse_reason(request: Request) -> str:
    reason = unquote(request.headers.get(REASON_HEADER, ""))
    require_printable_reason(reason)
    return reason


def require_printable_reason(reason: str) -> None:
    """Raise BadRequest for a long reason, or one whose control characters could disguise a request on a terminal."""
    if len(reason) > REASON_CHARACTERS_MAX or not reason.isprintable():
        raise BadRequest(f"the reason must be a single line of at most {REASON_CHARACTERS_MAX} printable characters")
