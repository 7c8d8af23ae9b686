"""The forwarder chooses the node for a request, and runs the request at most once across leadership changes."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.errors import ProposalQuarantined, ProposalRejected
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.write_tracker import CURRENT_WRITES, record_side_effect
from strongroom_node.ha import forwarder as module
from strongroom_node.ha.forwarder import ForwarderHooks, RequestForwarder
from strongroom_node.ha.index_header import INCONSISTENT_HEADER, INDEX_HEADER, format_index_header
from strongroom_node.ha.wire import decode_request
from strongroom_node.http.error_response import build_exception_response
from strongroom_node.sdk.errors import BadRequest, PreconditionFailed, RedirectToActive, Unavailable
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import CommitUnknown, FrameInvalid, LogBusy, LogFull, NotActive
from strongroom_storage.write_future import WriteFuture

OK_RESPONSE = ForwardedResponse({"status": "200", "type": "application/json", "index": "7", "X-More": "1"}, b"{}")


async def reject_other_cluster_index(foreign, _catch_up):
    raise foreign


class ForwarderHarness:
    """A forwarder whose log, pipeline and active node the test controls."""

    def __init__(self, *, is_active: bool = False) -> None:
        self.active_term = 3 if is_active else 0
        self.term_if_leader_tags_writes = 0
        self.applied_index = 5
        self.is_cut_off = False
        self.is_blocked_by_full_disk = False
        self.is_behind = False
        self.is_sole_leader = False
        self.store_generation = 0
        self.events: list[str] = []
        self.where = Where.DEFAULT
        self.run = self.respond
        self.forward_results: list[object] = []
        self.address = "http://active:8200"
        self.on_pause = lambda: None
        hooks = ForwarderHooks(
            run=self._run,
            select_node=lambda _request: self.where,
            is_replayable=lambda _request: False,
            cluster_id=lambda: "c",
            wait_for_other_cluster_index=reject_other_cluster_index,
        )
        self.forwarder = RequestForwarder(self, hooks, self._forward, lambda: self.address)

    async def read_index(self) -> int:
        self.events.append("read index")
        if self.is_cut_off:
            raise ProposalRejected("cut off")
        return self.applied_index

    def confirm_leadership(self, term: int) -> asyncio.Future[int | None]:
        self.events.append("prove")
        proof = asyncio.get_running_loop().create_future()
        proof.set_result(None if self.is_cut_off or self.active_term != term else self.applied_index)
        return proof

    async def wait_for_change(self, seconds: float) -> None:
        self.on_pause()
        await asyncio.sleep(0)

    async def wait_until_applied(self, index: int, seconds: float) -> bool:
        self.events.append(f"until {index}")
        return self.applied_index >= index

    async def _run(self, request: Request) -> Response | None:
        self.events.append("run")
        return await self.run(request)

    async def respond(self, request: Request) -> Response | None:
        return Response(data={"path": request.path})

    async def _forward(self, header, payload, seconds):
        self.events.append("forward")
        self.sent = decode_request(payload)
        result = self.forward_results.pop(0) if self.forward_results else OK_RESPONSE
        if isinstance(result, Exception):
            raise result
        return result

    async def request(self, operation: str = "read", /, *, wrap: float = 0.0, **headers: str):
        header_map = CIMultiDictProxy(CIMultiDict({name.replace("_", "-"): value for name, value in headers.items()}))
        self.last_request = Request(Operation(operation), "secret/x", id="r", headers=header_map, wrap_ttl=wrap)
        return await self.forwarder.handle(self.last_request)


def build_committing_handler(index: int, result=None, error: Exception | None = None):
    """Return a handler that commits a write, then returns `result` or raises `error`."""

    async def run(request: Request):
        write_future = WriteFuture()
        CURRENT_WRITES.get().track_write(write_future)
        write_future.resolve(index)
        if error is not None:
            raise error
        return result

    return run


def build_raising_handler(error: Exception):
    async def run(request: Request):
        raise error

    return run


@pytest.fixture(autouse=True)
def _shorten_leader_timeout(monkeypatch):
    """Let the timeout expire after 50 readings of the clock, however long they take."""
    monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=itertools.count(step=0.001).__next__))
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0.05)


# --- on the active node


READS = [("read", Where.DEFAULT), ("update", Where.ANY_NODE)]


@pytest.mark.parametrize(("operation", "where"), READS)
async def test_read_runs_concurrently_with_the_leadership_confirmation(operation, where) -> None:
    harness = ForwarderHarness(is_active=True)
    harness.where = where
    await harness.request(operation)
    assert harness.events == ["prove", "run"]
    assert harness.last_request.index == 0


@pytest.mark.parametrize(("operation", "where"), READS)
async def test_read_waits_for_the_read_index_if_the_active_node_is_behind(operation, where) -> None:
    harness = ForwarderHarness(is_active=True)
    harness.is_behind = True
    harness.where = where
    await harness.request(operation)
    assert harness.events == ["read index", "run"]
    harness.where = Where.DEFAULT
    await harness.request("update")
    assert harness.events[2:] == ["run", "prove"]


async def test_full_disk_error_is_returned_without_a_leadership_confirmation() -> None:
    """The active node cannot confirm its leadership while it has no space to apply committed entries."""
    harness = ForwarderHarness(is_active=True)
    harness.run = build_raising_handler(LogFull("40 MiB must be free"))
    with pytest.raises(LogFull):
        await harness.request("update")
    assert harness.events == ["run"]


async def test_single_node_needs_no_leadership_confirmation() -> None:
    harness = ForwarderHarness(is_active=True)
    harness.confirm_leadership = lambda _term: None
    assert (await harness.request()).data == {"path": "secret/x"}
    await harness.request("update")
    assert harness.events == ["run", "run"]


async def test_committed_write_needs_no_leadership_confirmation() -> None:
    harness = ForwarderHarness(is_active=True)
    harness.run = build_committing_handler(9)
    await harness.request("update")
    assert harness.events == ["run"]
    assert harness.last_request.index == 9
    assert CURRENT_WRITES.get() is None


@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_update_that_wrote_nothing_needs_a_leadership_confirmation(error) -> None:
    harness = ForwarderHarness(is_active=True)
    if error is not None:
        harness.run = build_raising_handler(error)
        with pytest.raises(BadRequest):
            await harness.request("update")
    else:
        await harness.request("update")
    assert harness.events == ["run", "prove"]


@pytest.mark.integration
@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_deposed_node_returns_no_stale_response(error) -> None:
    harness = ForwarderHarness(is_active=True)
    harness.is_cut_off = True
    harness.run = harness.respond if error is None else build_raising_handler(error)
    with pytest.raises(Unavailable, match="majority"):
        await harness.request("update")
    with pytest.raises(Unavailable, match="majority"):
        await harness.request()


@pytest.mark.parametrize("operation", ["read", "update"])
@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_response_computed_before_a_failover_is_discarded(operation, error) -> None:
    """This holds even if the node has caught up as a standby by then, because the response came from the older state."""
    harness = ForwarderHarness(is_active=True)

    async def run(request):
        if not harness.active_term:
            return Response(data={"old": False})
        harness.is_cut_off = True
        if error is not None:
            raise error
        return Response(data={"old": True})

    def depose() -> None:
        harness.active_term, harness.is_cut_off = 0, False

    harness.run, harness.on_pause = run, depose
    harness.is_cut_off = operation == "read"
    if operation == "read":
        assert (await harness.request(operation)).data == {"old": False}
        assert harness.events[-2:] == ["read index", "run"]
    else:  # the update may have had a side effect outside the log
        with pytest.raises(Unavailable, match="retry it"):
            await harness.request(operation)


async def test_single_node_can_be_sealed_during_a_request() -> None:
    harness = ForwarderHarness(is_active=True)
    harness.confirm_leadership = lambda _term: None

    async def run(request):
        del harness.confirm_leadership
        harness.active_term, harness.is_cut_off = 0, True
        return Response()

    harness.run = run
    assert await harness.request() == Response()
    assert harness.events == ["run"]


async def test_step_down_is_not_repeated_on_the_new_active_node() -> None:
    harness = ForwarderHarness(is_active=True)

    async def step_down(request):
        record_side_effect()
        harness.active_term = 0

    harness.run = step_down
    assert await harness.request("update") is None
    assert harness.events == ["run"]


async def test_rejected_write_is_forwarded_to_the_next_active_node() -> None:
    harness = ForwarderHarness(is_active=True)

    async def run(request):
        write_future = WriteFuture()
        CURRENT_WRITES.get().track_write(write_future)
        write_future.fail(NotActive("lost"))
        harness.active_term = 0
        write_future.result()

    harness.run = run
    response = await harness.request("update")
    assert harness.events == ["run", "forward"]
    assert response.raw.body == b"{}"
    assert harness.last_request.index == 7


@pytest.mark.parametrize("write_state", ["committed", "uncertain", "pending"])
async def test_write_that_may_have_committed_is_never_forwarded(write_state) -> None:
    harness = ForwarderHarness(is_active=True)

    async def run(request):
        write_future = WriteFuture()
        CURRENT_WRITES.get().track_write(write_future)
        if write_state == "committed":
            write_future.resolve(3)
        elif write_state == "uncertain":
            write_future.fail(CommitUnknown("?"))
        harness.active_term = 0
        raise NotActive("lost")

    harness.run = run
    with pytest.raises(CommitUnknown):
        await harness.request("update")
    assert "forward" not in harness.events


# --- on a standby


async def test_standby_serves_reads_locally() -> None:
    harness = ForwarderHarness()
    for operation in ("read", "list", "scan", "help"):
        harness.events.clear()
        assert (await harness.request(operation)).data == {"path": "secret/x"}
        assert harness.events == ["read index", "run"]


async def test_standby_forwards_each_write_once() -> None:
    for operation in ("update", "create", "patch", "delete"):
        harness = ForwarderHarness()
        response = await harness.request(operation)
        assert harness.events == ["forward"]
        assert (response.raw.status, response.raw.content_type, response.raw.headers) == (
            200,
            "application/json",
            {"X-More": "1"},
        )
        assert harness.last_request.index == 7
    assert harness.forwarder.forwarded_count == 1


async def test_path_declaration_selects_the_handling_node() -> None:
    harness = ForwarderHarness()
    harness.where = Where.ANY_NODE
    await harness.request("update")
    assert harness.events == ["read index", "run"]
    harness.events.clear()
    harness.where = Where.ACTIVE
    await harness.request("update")
    assert harness.events == ["forward"]
    harness.events.clear()
    harness.where = Where.LOCAL

    async def run(request):
        request.declaration = Path("seal", where=Where.LOCAL)
        raise NotActive("sealed here")

    harness.run = run
    with pytest.raises(NotActive):
        await harness.request("update")
    assert harness.events == ["read index", "run"]


async def test_node_local_request_needs_no_leadership_confirmation() -> None:
    harness = ForwarderHarness(is_active=True)

    async def run(request):
        request.declaration = Path("seal", where=Where.LOCAL)
        harness.is_cut_off = True

    harness.run = run
    await harness.request("update")
    assert harness.events == ["run"]


async def test_read_that_needs_to_write_is_forwarded() -> None:
    harness = ForwarderHarness()
    harness.run = build_raising_handler(NotActive("standby"))
    await harness.request("read")
    assert harness.events == ["read index", "run", "forward"]
    assert harness.sent.path == "secret/x"


async def test_wrapped_reads_and_reads_with_the_forward_header_are_forwarded() -> None:
    for options in ({"wrap": 60.0}, {"X_Vault_Forward": "active-node"}):
        harness = ForwarderHarness()
        await harness.request(**options)
        assert harness.events == ["forward"]


async def test_rejected_forward_is_retried() -> None:
    harness = ForwarderHarness()
    harness.forward_results = [ForwardRejected("not active"), ForwardRejected("not active")]
    await harness.request("update")
    assert harness.events == ["forward"] * 3


async def test_request_runs_locally_if_the_node_becomes_active_during_a_retry() -> None:
    harness = ForwarderHarness()
    harness.forward_results = [ForwardRejected("nobody is")]
    harness.run = build_committing_handler(4)

    def win_election() -> None:
        harness.active_term = 3

    harness.on_pause = win_election
    await harness.request("update")
    assert harness.events == ["forward", "run"]


async def test_unknown_forward_outcome_is_reported_and_not_retried() -> None:
    harness = ForwarderHarness()
    harness.forward_results = [ForwardOutcomeUnknown("lost")]
    with pytest.raises(CommitUnknown):
        await harness.request("update")
    assert harness.events == ["forward"]
    assert harness.forwarder.unknown_outcomes == 1


@pytest.mark.integration
async def test_request_that_cannot_be_forwarded_in_time_gets_a_503_that_allows_a_retry() -> None:
    harness = ForwarderHarness()
    harness.forward_results = [ForwardRejected("cannot be reached")] * 1_000_000
    with pytest.raises(Unavailable, match="no active") as raised:
        await harness.request("update")
    response = build_exception_response(raised.value, has_effect=harness.last_request.has_effect)
    assert (response.status, response.headers["X-Strongroom-Outcome"]) == (503, "rejected")


async def test_with_x_vault_no_request_forwarding_writes_are_redirected_and_reads_are_served() -> None:
    harness = ForwarderHarness()
    with pytest.raises(RedirectToActive) as raised:
        await harness.request("update", X_Vault_No_Request_Forwarding="1")
    assert raised.value.address == "http://active:8200"
    assert not harness.events
    await harness.request("read", X_Vault_No_Request_Forwarding="1")
    assert harness.events == ["read index", "run"]
    harness.run = build_raising_handler(NotActive("it writes"))
    with pytest.raises(RedirectToActive):
        await harness.request("read", X_Vault_No_Request_Forwarding="1")


# --- full disks and `X-Vault-Index`


async def test_standby_with_a_full_disk_forwards_reads() -> None:
    harness = ForwarderHarness()
    harness.is_blocked_by_full_disk = True
    assert (await harness.request("read")).raw.body == b"{}"
    assert harness.events == ["forward"]
    harness.where = Where.LOCAL
    assert (await harness.request("read")).data == {"path": "secret/x"}


async def test_request_ahead_of_the_applied_index_fails_its_precondition_unless_it_asks_for_forwarding() -> None:
    harness = ForwarderHarness()
    harness.applied_index = 5
    await harness.request(**{INDEX_HEADER: format_index_header("c", 5)})
    await harness.request(**{INDEX_HEADER: format_index_header("c", 5), INCONSISTENT_HEADER: "forward-active-node"})
    assert harness.events == ["read index", "run"] * 2
    with pytest.raises(PreconditionFailed):
        await harness.request(**{INDEX_HEADER: format_index_header("c", 6)})
    await harness.request(**{INDEX_HEADER: format_index_header("c", 6), INCONSISTENT_HEADER: "forward-active-node"})
    assert harness.events[-1] == "forward"
    with pytest.raises(PreconditionFailed):
        await harness.request(**{INDEX_HEADER: format_index_header("other", 1)})


# --- requests forwarded by other nodes


async def test_forwarded_request_is_handled_locally_or_rejected() -> None:
    harness = ForwarderHarness(is_active=True)
    harness.run = build_committing_handler(8, Response(data={}))
    request = Request(Operation.UPDATE, "x")
    assert (await harness.forwarder.handle_forwarded(request)).data == {}
    assert request.index == 8
    harness.run = build_raising_handler(NotActive("lost"))
    with pytest.raises(ForwardRejected):
        await harness.forwarder.handle_forwarded(request)
    harness.run = build_committing_handler(9, error=NotActive("lost half-way"))
    with pytest.raises(CommitUnknown):
        await harness.forwarder.handle_forwarded(request)
    harness.active_term = 0
    with pytest.raises(ForwardRejected):
        await harness.forwarder.handle_forwarded(request)
    assert "forward" not in harness.events  # a request is never forwarded twice


async def test_forwarded_request_writes_only_in_the_term_that_its_sender_specified() -> None:
    """By a later term of this node, the sender may have resent the request to another node."""
    harness = ForwarderHarness(is_active=True)
    request = Request(Operation.UPDATE, "x", id="r")
    request.lead = harness.active_term - 1
    with pytest.raises(ForwardRejected):
        await harness.forwarder.handle_forwarded(request)
    assert not harness.events
    request.lead = harness.active_term + 1

    async def run(request):
        changes = CURRENT_WRITES.get()
        changes.record_visible_writes(resolved)
        harness.active_term += 1
        changes.record_visible_writes(resolved)

    resolved = WriteFuture()
    resolved.resolve(1)
    harness.run = run
    with pytest.raises(ForwardRejected):
        await harness.forwarder.handle_forwarded(request)
    assert harness.events == ["run"]


async def test_malformed_forwarded_response_raises_unavailable() -> None:
    harness = ForwarderHarness()
    harness.forward_results = [ForwardedResponse({}, b"")]
    with pytest.raises(Unavailable):
        await harness.request("update")


async def test_internal_message_is_retried_until_the_active_node_accepts_it() -> None:
    harness = ForwarderHarness()

    async def forward(header, payload, seconds):
        harness.events.append(header["kind"])
        if len(harness.events) < 3:
            raise ForwardRejected("wait")
        return ForwardedResponse({"status": "204", "type": ""}, b"")

    harness.forwarder._forward = forward
    assert (await harness.forwarder.send({"kind": "echo"}, b"")).status == 204
    assert harness.events == ["echo"] * 3


@pytest.mark.parametrize(
    ("is_active", "changes", "outcome"),
    [
        (True, {"run": build_raising_handler(LogBusy())}, "rejected"),
        (True, {"run": build_raising_handler(LogFull())}, "rejected"),
        (True, {"run": build_committing_handler(9, error=LogBusy())}, "unknown"),
        (True, {"run": build_raising_handler(CommitUnknown())}, "unknown"),
        (True, {"run": build_raising_handler(Unavailable("an external system failed"))}, "unknown"),
        (True, {"run": build_raising_handler(KeyError())}, "unknown"),
        (False, {"forward_results": [ForwardRejected("none")] * 100_000, "address": ""}, "rejected"),
        (False, {"forward_results": [ForwardOutcomeUnknown("lost")]}, "unknown"),
        (False, {"where": Where.ANY_NODE, "is_cut_off": True}, "rejected"),
    ],
)
async def test_outcome_header_reports_rejected_only_if_the_request_had_no_effect(is_active, changes, outcome):
    harness = ForwarderHarness(is_active=is_active)
    vars(harness).update(changes)
    (error,) = await asyncio.gather(harness.request("update"), return_exceptions=True)
    response = build_exception_response(error, has_effect=harness.last_request.has_effect)
    assert response.headers["X-Strongroom-Outcome"] == outcome


@pytest.mark.parametrize("operation", ["read", "header", "list", "scan", "help", "update"])
async def test_standby_without_a_read_index_serves_no_request(monkeypatch, operation) -> None:
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0.0)
    harness = ForwarderHarness()
    harness.where, harness.is_cut_off = Where.ANY_NODE, True
    with pytest.raises(Unavailable, match="majority"):
        await harness.request(operation)
    assert harness.events == ["read index"]


@pytest.mark.parametrize("is_active", [False, True])
@pytest.mark.parametrize("where", [Where.DEFAULT, Where.ANY_NODE, Where.ACTIVE, Where.LOCAL])
async def test_read_that_spans_a_restore_is_rejected_unless_it_is_node_local(is_active, where) -> None:
    harness = ForwarderHarness(is_active=is_active)

    async def restore(request):
        request.declaration = Path("x", where=where)
        harness.store_generation += 1

    harness.run = restore
    (result,) = await asyncio.gather(harness.request(), return_exceptions=True)
    assert result is None if where is Where.LOCAL else "snapshot was restored" in str(result)


@pytest.mark.parametrize("where", [Where.DEFAULT, Where.ANY_NODE, Where.ACTIVE])
async def test_update_on_a_deposed_node_is_retried_only_if_its_path_can_run_on_any_node(monkeypatch, where) -> None:
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 60.0)
    harness = ForwarderHarness(is_active=True)
    harness.where = where

    async def depose(request):
        request.declaration = Path("x", where=where)
        harness.active_term = 0

    def reject_confirmation(_term):
        return confirm_leadership(-1)

    confirm_leadership = harness.confirm_leadership
    harness.confirm_leadership = reject_confirmation
    harness.run = depose
    (result,) = await asyncio.gather(harness.request("update"), return_exceptions=True)
    assert isinstance(result, Unavailable) == (where is not Where.ANY_NODE)
    assert harness.events == (["prove", "run", "read index", "run"] if where is Where.ANY_NODE else ["run", "prove"])


async def test_response_is_discarded_if_the_node_was_elected_again_during_the_request() -> None:
    harness = ForwarderHarness(is_active=True)

    async def win_later_term(request):
        harness.active_term += 2

    harness.run = win_later_term
    with pytest.raises(Unavailable, match="another node became active"):
        await harness.request("update")


@pytest.mark.parametrize("error", [None, BadRequest("already exists")])
async def test_result_that_depends_on_a_lost_write_is_discarded_even_without_a_leadership_check(error) -> None:
    harness = ForwarderHarness(is_active=True)
    harness.confirm_leadership = lambda _term: None

    async def read_lost_write(request):
        write_future = WriteFuture()
        CURRENT_WRITES.get().record_visible_writes(write_future)
        write_future.fail(CommitUnknown("lost"))
        if error is not None:
            raise error

    harness.run = read_lost_write
    with pytest.raises(ForwardRejected):
        await harness.forwarder.handle_forwarded(Request(Operation.READ, "x"))


async def test_forwarded_request_runs_in_the_term_that_its_sender_specified_and_never_on_a_standby() -> None:
    assert await ForwarderHarness(is_active=True).forwarder.handle_forwarded(
        Request(Operation.READ, "x", id="r", lead=3)
    )
    with pytest.raises(ForwardRejected):
        await ForwarderHarness().forwarder.handle_forwarded(Request(Operation.READ, "x"))


async def test_required_index_also_applies_on_the_active_node() -> None:
    with pytest.raises(PreconditionFailed):
        await ForwarderHarness(is_active=True).request(**{INDEX_HEADER: format_index_header("c", 6)})


# --- with a corrupt store


async def test_quarantined_node_runs_no_request_and_forwards_all_but_its_own():
    async def reject():
        raise ProposalQuarantined

    harness = ForwarderHarness()
    harness.read_index = reject
    await harness.request()
    harness.where = Where.LOCAL
    with pytest.raises(Unavailable, match="quarantined"):
        await harness.request()
    assert harness.events == ["forward"]


async def test_read_that_fails_to_decrypt_on_a_standby_is_forwarded():
    harness = ForwarderHarness()
    harness.run = build_raising_handler(FrameInvalid())
    await harness.request()
    assert harness.events == ["read index", "run", "forward"]


@pytest.mark.parametrize("is_active", [True, False])
async def test_failed_decryption_is_not_retried_on_the_active_node_or_after_an_effect(is_active):
    harness = ForwarderHarness(is_active=is_active)
    error = FrameInvalid()
    harness.run = build_raising_handler(error) if is_active else build_committing_handler(6, error=error)
    with pytest.raises(FrameInvalid):
        await harness.request()
