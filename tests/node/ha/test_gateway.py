"""Where a request is answered, and that it is answered once, whatever the log does meanwhile."""

import asyncio

import pytest
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.write_tracker import CURRENT_WRITES, record_side_effect
from strongroom_node.ha import gateway as module
from strongroom_node.ha.gateway import Gateway, GatewayHooks
from strongroom_node.ha.index_header import INCONSISTENT_HEADER, INDEX_HEADER, format_index_header
from strongroom_node.ha.wire import decode_request
from strongroom_node.http.error_response import build_exception_response
from strongroom_node.sdk.errors import BadRequest, PreconditionFailed, RedirectToActive, Unavailable
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import CommitUnknown, LogBusy, LogFull, NotActive
from strongroom_storage.write_future import WriteFuture

GOOD = ForwardedResponse({"status": "200", "type": "application/json", "index": "7", "X-More": "1"}, b"{}")


async def reject_foreign_index(foreign, _catch_up):
    raise foreign


class GatewayHarness:
    """A gateway over a log, a pipeline and an active node that a test directs."""

    def __init__(self, *, is_active: bool = False) -> None:
        self.active_term = 3 if is_active else 0
        self.traceable_term = 0
        self.applied_index = 5
        self.is_cut_off = False
        self.is_blocked_by_full_disk = False
        self.is_behind = False
        self.era = 0
        self.events: list[str] = []
        self.where = Where.USUAL
        self.run = self.answer
        self.forward_results: list[object] = []
        self.address = "http://active:8200"
        self.on_pause = lambda: None
        hooks = GatewayHooks(
            run=self._run,
            select_node=lambda _request: self.where,
            is_replayable=lambda _request: False,
            cluster_id=lambda: "c",
            wait_for_foreign_index=reject_foreign_index,
        )
        self.gateway = Gateway(self, hooks, self._forward, lambda: self.address)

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

    async def answer(self, request: Request) -> Response | None:
        return Response(data={"path": request.path})

    async def _forward(self, header, payload, seconds):
        self.events.append("forward")
        self.sent = decode_request(payload)
        result = self.forward_results.pop(0) if self.forward_results else GOOD
        if isinstance(result, Exception):
            raise result
        return result

    async def request(self, operation: str = "read", /, *, wrap: float = 0.0, **headers: str):
        given = CIMultiDictProxy(CIMultiDict({name.replace("_", "-"): value for name, value in headers.items()}))
        self.last_request = Request(Operation(operation), "secret/x", id="r", headers=given, wrap_ttl=wrap)
        return await self.gateway.handle(self.last_request)


def committing(index: int, result=None, error: Exception | None = None):
    """A handler that commits and then returns or raises."""

    async def run(request: Request):
        ticket = WriteFuture()
        CURRENT_WRITES.get().track_write(ticket)
        ticket.resolve(index)
        if error is not None:
            raise error
        return result

    return run


def raising(error: Exception):
    async def run(request: Request):
        raise error

    return run


@pytest.fixture(autouse=True)
def _impatient(monkeypatch):
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0.05)


# --- on the active node


async def test_a_read_is_answered_while_it_is_proved_that_nobody_else_is_active() -> None:
    harness = GatewayHarness(is_active=True)
    await harness.request()
    assert harness.events == ["prove", "run"]
    assert harness.last_request.index == 0


async def test_a_read_waits_for_what_others_may_see_already() -> None:
    harness = GatewayHarness(is_active=True)
    harness.is_behind = True
    await harness.request()
    assert harness.events == ["read index", "run"]
    await harness.request("update")
    assert harness.events[2:] == ["run", "prove"]


async def test_a_refusal_for_want_of_space_waits_for_no_proof() -> None:
    """The active node cannot prove anything while it has no space for what is committed."""
    harness = GatewayHarness(is_active=True)
    harness.run = raising(LogFull("40 MiB must be free"))
    with pytest.raises(LogFull):
        await harness.request("update")
    assert harness.events == ["run"]


async def test_one_node_alone_needs_no_proof() -> None:
    harness = GatewayHarness(is_active=True)
    harness.confirm_leadership = lambda _term: None
    assert (await harness.request()).data == {"path": "secret/x"}
    await harness.request("update")
    assert harness.events == ["run", "run"]


async def test_a_write_is_its_own_proof() -> None:
    harness = GatewayHarness(is_active=True)
    harness.run = committing(9)
    await harness.request("update")
    assert harness.events == ["run"]
    assert harness.last_request.index == 9
    assert CURRENT_WRITES.get() is None


@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_a_write_that_wrote_nothing_is_confirmed(error) -> None:
    harness = GatewayHarness(is_active=True)
    if error is not None:
        harness.run = raising(error)
        with pytest.raises(BadRequest):
            await harness.request("update")
    else:
        await harness.request("update")
    assert harness.events == ["run", "prove"]


@pytest.mark.integration
@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_a_deposed_node_does_not_answer_from_what_it_knew(error) -> None:
    harness = GatewayHarness(is_active=True)
    harness.is_cut_off = True
    harness.run = harness.answer if error is None else raising(error)
    with pytest.raises(Unavailable, match="majority"):
        await harness.request("update")
    with pytest.raises(Unavailable, match="majority"):
        await harness.request()


@pytest.mark.parametrize("operation", ["read", "update"])
@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_what_was_found_before_another_node_took_over_is_not_told_after_it(operation, error) -> None:
    """Not even if this node, as a standby, has caught up by then: the answer was made of the older state."""
    harness = GatewayHarness(is_active=True)

    async def run(request):
        if not harness.active_term:
            return Response(data={"old": False})
        harness.is_cut_off = True
        if error is not None:
            raise error
        return Response(data={"old": True})

    def deposed() -> None:
        harness.active_term, harness.is_cut_off = 0, False

    harness.run, harness.on_pause = run, deposed
    harness.is_cut_off = operation == "read"
    if operation == "read":
        assert (await harness.request(operation)).data == {"old": False}
        assert harness.events[-2:] == ["read index", "run"]
    else:  # nobody knows whether it did something that is no write
        with pytest.raises(Unavailable, match="retry it"):
            await harness.request(operation)


async def test_a_node_alone_may_be_sealed_while_it_answers() -> None:
    harness = GatewayHarness(is_active=True)
    harness.confirm_leadership = lambda _term: None

    async def run(request):
        del harness.confirm_leadership
        harness.active_term, harness.is_cut_off = 0, True
        return Response()

    harness.run = run
    assert await harness.request() == Response()
    assert harness.events == ["run"]


async def test_what_made_another_node_active_is_not_done_again() -> None:
    harness = GatewayHarness(is_active=True)

    async def step_down(request):
        record_side_effect()
        harness.active_term = 0

    harness.run = step_down
    assert await harness.request("update") is None
    assert harness.events == ["run"]


async def test_a_refused_write_goes_to_the_next_active_node() -> None:
    harness = GatewayHarness(is_active=True)

    async def run(request):
        ticket = WriteFuture()
        CURRENT_WRITES.get().track_write(ticket)
        ticket.fail(NotActive("lost"))
        harness.active_term = 0
        ticket.result()

    harness.run = run
    answer = await harness.request("update")
    assert harness.events == ["run", "forward"]
    assert answer.raw.body == b"{}"
    assert harness.last_request.index == 7


@pytest.mark.parametrize("fate", ["committed", "uncertain", "pending"])
async def test_what_may_have_happened_is_never_sent_on(fate) -> None:
    harness = GatewayHarness(is_active=True)

    async def run(request):
        ticket = WriteFuture()
        CURRENT_WRITES.get().track_write(ticket)
        if fate == "committed":
            ticket.resolve(3)
        elif fate == "uncertain":
            ticket.fail(CommitUnknown("?"))
        harness.active_term = 0
        raise NotActive("lost")

    harness.run = run
    with pytest.raises(CommitUnknown):
        await harness.request("update")
    assert "forward" not in harness.events


# --- on a standby


async def test_reads_are_answered_where_they_land() -> None:
    harness = GatewayHarness()
    for operation in ("read", "list", "scan", "help"):
        harness.events.clear()
        assert (await harness.request(operation)).data == {"path": "secret/x"}
        assert harness.events == ["read index", "run"]


async def test_everything_else_goes_to_the_active_node_once() -> None:
    for operation in ("update", "create", "patch", "delete"):
        harness = GatewayHarness()
        answer = await harness.request(operation)
        assert harness.events == ["forward"]
        assert (answer.raw.status, answer.raw.content_type, answer.raw.headers) == (
            200,
            "application/json",
            {"X-More": "1"},
        )
        assert harness.last_request.index == 7
    assert harness.gateway.forwarded == 1


async def test_where_a_path_declares_it() -> None:
    harness = GatewayHarness()
    harness.where = Where.ANY
    await harness.request("update")
    assert harness.events == ["read index", "run"]
    harness.events.clear()
    harness.where = Where.ACTIVE
    await harness.request("update")
    assert harness.events == ["forward"]
    harness.events.clear()
    harness.where = Where.OWN

    async def run(request):
        request.declaration = Path("seal", where=Where.OWN)
        raise NotActive("sealed here")

    harness.run = run
    with pytest.raises(NotActive):
        await harness.request("update")
    assert harness.events == ["read index", "run"]


async def test_what_is_about_this_node_needs_no_proof_afterwards() -> None:
    harness = GatewayHarness(is_active=True)

    async def run(request):
        request.declaration = Path("seal", where=Where.OWN)
        harness.is_cut_off = True

    harness.run = run
    await harness.request("update")
    assert harness.events == ["run"]


async def test_what_turns_out_to_write_is_sent_on_whole() -> None:
    harness = GatewayHarness()
    harness.run = raising(NotActive("standby"))
    await harness.request("read")
    assert harness.events == ["read index", "run", "forward"]
    assert harness.sent.path == "secret/x"


async def test_wrapped_reads_and_those_that_ask_for_it_go_to_the_active_node() -> None:
    for wishes in ({"wrap": 60.0}, {"X_Vault_Forward": "active-node"}):
        harness = GatewayHarness()
        await harness.request(**wishes)
        assert harness.events == ["forward"]


async def test_a_refused_forward_is_tried_again_elsewhere() -> None:
    harness = GatewayHarness()
    harness.forward_results = [ForwardRejected("not active"), ForwardRejected("not active")]
    await harness.request("update")
    assert harness.events == ["forward"] * 3


async def test_this_node_may_become_active_meanwhile() -> None:
    harness = GatewayHarness()
    harness.forward_results = [ForwardRejected("nobody is")]
    harness.run = committing(4)

    def win() -> None:
        harness.active_term = 3

    harness.on_pause = win
    await harness.request("update")
    assert harness.events == ["forward", "run"]


async def test_an_unknown_fate_is_told_and_nothing_else_is_tried() -> None:
    harness = GatewayHarness()
    harness.forward_results = [ForwardOutcomeUnknown("lost")]
    with pytest.raises(CommitUnknown):
        await harness.request("update")
    assert harness.events == ["forward"]
    assert harness.gateway.unknown == 1


@pytest.mark.integration
async def test_clients_are_sent_to_a_node_that_cannot_be_reached_from_here() -> None:
    harness = GatewayHarness()
    harness.forward_results = [ForwardRejected("cannot be reached")] * 1_000_000
    with pytest.raises(RedirectToActive) as caught:
        await harness.request("update")
    assert caught.value.address == "http://active:8200"
    harness.address = ""
    with pytest.raises(Unavailable, match="no active"):
        await harness.request("update")


async def test_who_wants_no_forwarding_is_sent_away_at_once_unless_it_can_be_answered() -> None:
    harness = GatewayHarness()
    with pytest.raises(RedirectToActive):
        await harness.request("update", X_Vault_No_Request_Forwarding="1")
    assert not harness.events
    await harness.request("read", X_Vault_No_Request_Forwarding="1")
    assert harness.events == ["read index", "run"]
    harness.run = raising(NotActive("it writes"))
    with pytest.raises(RedirectToActive):
        await harness.request("read", X_Vault_No_Request_Forwarding="1")


# --- an index that was seen


async def test_a_node_whose_disk_is_full_has_reads_answered_by_the_active_one() -> None:
    harness = GatewayHarness()
    harness.is_blocked_by_full_disk = True
    assert (await harness.request("read")).raw.body == b"{}"
    assert harness.events == ["forward"]
    harness.where = Where.OWN
    assert (await harness.request("read")).data == {"path": "secret/x"}


async def test_an_index_is_waited_for() -> None:
    harness = GatewayHarness()
    harness.applied_index = 5
    await harness.request(**{INDEX_HEADER: format_index_header("c", 5)})
    assert harness.events == ["read index", "run"]
    with pytest.raises(PreconditionFailed):
        await harness.request(**{INDEX_HEADER: format_index_header("c", 6)})
    await harness.request(**{INDEX_HEADER: format_index_header("c", 6), INCONSISTENT_HEADER: "forward-active-node"})
    assert harness.events[-1] == "forward"
    with pytest.raises(PreconditionFailed):
        await harness.request(**{INDEX_HEADER: format_index_header("other", 1)})


# --- for other nodes


async def test_what_another_node_sent_is_answered_here_or_refused() -> None:
    harness = GatewayHarness(is_active=True)
    harness.run = committing(8, Response(data={}))
    request = Request(Operation.UPDATE, "x")
    assert (await harness.gateway.handle_forwarded(request)).data == {}
    assert request.index == 8
    harness.run = raising(NotActive("lost"))
    with pytest.raises(ForwardRejected):
        await harness.gateway.handle_forwarded(request)
    harness.run = committing(9, error=NotActive("lost half-way"))
    with pytest.raises(CommitUnknown):
        await harness.gateway.handle_forwarded(request)
    harness.active_term = 0
    with pytest.raises(ForwardRejected):
        await harness.gateway.handle_forwarded(request)
    assert "forward" not in harness.events  # never sent on twice


async def test_what_its_sender_can_find_is_written_in_one_lead_only() -> None:
    """In a later one of this node it may have been sent to another one meanwhile."""
    harness = GatewayHarness(is_active=True)
    request = Request(Operation.UPDATE, "x", id="r")
    request.lead = harness.active_term - 1
    with pytest.raises(ForwardRejected):
        await harness.gateway.handle_forwarded(request)
    assert not harness.events
    request.lead = harness.active_term + 1

    async def run(request):
        changes = CURRENT_WRITES.get()
        changes.record_visible_writes(settled)
        harness.active_term += 1
        changes.record_visible_writes(settled)

    settled = WriteFuture()
    settled.resolve(1)
    harness.run = run
    with pytest.raises(ForwardRejected):
        await harness.gateway.handle_forwarded(request)
    assert harness.events == ["run"]


async def test_an_answer_that_cannot_be_read_is_none() -> None:
    harness = GatewayHarness()
    harness.forward_results = [ForwardedResponse({}, b"")]
    with pytest.raises(Unavailable):
        await harness.request("update")


async def test_things_that_are_no_requests_are_sent_until_somebody_takes_them() -> None:
    harness = GatewayHarness()

    async def forward(header, payload, seconds):
        harness.events.append(header["kind"])
        if len(harness.events) < 3:
            raise ForwardRejected("wait")
        return ForwardedResponse({"status": "204", "type": ""}, b"")

    harness.gateway._forward = forward
    assert (await harness.gateway.send({"kind": "echo"}, b"")).status == 204
    assert harness.events == ["echo"] * 3


@pytest.mark.parametrize(
    ("is_active", "changes", "outcome"),
    [
        (True, {"run": raising(LogBusy())}, "rejected"),
        (True, {"run": raising(LogFull())}, "rejected"),
        (True, {"run": committing(9, error=LogBusy())}, "unknown"),
        (True, {"run": raising(CommitUnknown())}, "unknown"),
        (True, {"run": raising(Unavailable("an external system failed"))}, "unknown"),
        (True, {"run": raising(KeyError())}, "unknown"),
        (False, {"forward_results": [ForwardRejected("none")] * 100_000, "address": ""}, "rejected"),
        (False, {"forward_results": [ForwardOutcomeUnknown("lost")]}, "unknown"),
        (False, {"where": Where.ANY, "is_cut_off": True}, "rejected"),
    ],
)
async def test_an_error_says_rejected_only_if_the_request_had_no_effect(is_active, changes, outcome):
    harness = GatewayHarness(is_active=is_active)
    vars(harness).update(changes)
    (error,) = await asyncio.gather(harness.request("update"), return_exceptions=True)
    response = build_exception_response(error, has_effect=harness.last_request.has_effect)
    assert response.headers["X-Strongroom-Outcome"] == outcome
