"""Where a request is answered, and that it is answered once, whatever the log does meanwhile."""

import asyncio

import pytest
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.errors import ProposalRefused
from strongroom_cluster.forwarding.outcome import Answer, ForwardRefused, ForwardUnknown
from strongroom_cluster.write_tracker import CURRENT, note_act
from strongroom_node.ha import gateway as module
from strongroom_node.ha.gateway import Gateway
from strongroom_node.ha.index_header import HEADER, INCONSISTENT, write_index
from strongroom_node.ha.wire import decode_request
from strongroom_node.sdk.errors import BadRequest, PreconditionFailed, RedirectToActive, Unavailable
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.errors import CommitUnknown, LogFull, NotActive
from strongroom_storage.write_future import Ticket

GOOD = Answer({"status": "200", "type": "application/json", "index": "7", "X-More": "1"}, b"{}")


class House:
    """A gateway over a log, a pipeline and an active node that a test directs."""

    def __init__(self, *, is_active: bool = False) -> None:
        self.lead = 3 if is_active else 0
        self.followed = 0
        self.applied_index = 5
        self.is_cut_off = False
        self.is_stuck = False
        self.is_behind = False
        self.era = 0
        self.events: list[str] = []
        self.where = Where.USUAL
        self.run = self.answer
        self.forward_results: list[object] = []
        self.address = "http://active:8200"
        self.on_pause = lambda: None
        self.gateway = Gateway(
            self, self._run, lambda _request: self.where, self._forward, lambda: self.address, lambda: "c"
        )

    async def read_index(self) -> int:
        self.events.append("read index")
        if self.is_cut_off:
            raise ProposalRefused("cut off")
        return self.applied_index

    def confirm(self, term: int) -> asyncio.Future[int | None]:
        self.events.append("prove")
        proof = asyncio.get_running_loop().create_future()
        proof.set_result(None if self.is_cut_off or self.lead != term else self.applied_index)
        return proof

    async def next_change(self, seconds: float) -> None:
        self.on_pause()
        await asyncio.sleep(0)

    async def until_applied(self, index: int, seconds: float) -> bool:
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

    async def ask(self, operation: str = "read", /, *, wrap: float = 0.0, **headers: str):
        given = CIMultiDictProxy(CIMultiDict({name.replace("_", "-"): value for name, value in headers.items()}))
        self.request = Request(Operation(operation), "secret/x", id="r", headers=given, wrap_ttl=wrap)
        return await self.gateway.handle(self.request)


def committing(index: int, result=None, error: Exception | None = None):
    """A handler that commits and then returns or raises."""

    async def run(request: Request):
        ticket = Ticket()
        CURRENT.get().follow(ticket)
        ticket.settle(index)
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
    monkeypatch.setattr(module, "LEADER_SECONDS_MAX", 0.05)


# --- on the active node


async def test_a_read_is_answered_while_it_is_proved_that_nobody_else_is_active() -> None:
    house = House(is_active=True)
    await house.ask()
    assert house.events == ["prove", "run"]
    assert house.request.index == 0


async def test_a_read_waits_for_what_others_may_see_already() -> None:
    house = House(is_active=True)
    house.is_behind = True
    await house.ask()
    assert house.events == ["read index", "run"]
    await house.ask("update")
    assert house.events[2:] == ["run", "prove"]


async def test_a_refusal_for_want_of_space_waits_for_no_proof() -> None:
    """The active node cannot prove anything while it has no space for what is committed."""
    house = House(is_active=True)
    house.run = raising(LogFull("40 MiB must be free"))
    with pytest.raises(LogFull):
        await house.ask("update")
    assert house.events == ["run"]


async def test_one_node_alone_needs_no_proof() -> None:
    house = House(is_active=True)
    house.confirm = lambda _term: None
    assert (await house.ask()).data == {"path": "secret/x"}
    await house.ask("update")
    assert house.events == ["run", "run"]


async def test_a_write_is_its_own_proof() -> None:
    house = House(is_active=True)
    house.run = committing(9)
    await house.ask("update")
    assert house.events == ["run"]
    assert house.request.index == 9
    assert CURRENT.get() is None


@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_a_write_that_wrote_nothing_is_confirmed(error) -> None:
    house = House(is_active=True)
    if error is not None:
        house.run = raising(error)
        with pytest.raises(BadRequest):
            await house.ask("update")
    else:
        await house.ask("update")
    assert house.events == ["run", "prove"]


@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_a_deposed_node_does_not_answer_from_what_it_knew(error) -> None:
    house = House(is_active=True)
    house.is_cut_off = True
    house.run = house.answer if error is None else raising(error)
    with pytest.raises(Unavailable, match="majority"):
        await house.ask("update")
    with pytest.raises(Unavailable, match="majority"):
        await house.ask()


@pytest.mark.parametrize("operation", ["read", "update"])
@pytest.mark.parametrize("error", [None, BadRequest("no")])
async def test_what_was_found_before_another_node_took_over_is_not_told_after_it(operation, error) -> None:
    """Not even if this node, as a standby, has caught up by then: the answer was made of the older state."""
    house = House(is_active=True)

    async def run(request):
        if not house.lead:
            return Response(data={"old": False})
        house.is_cut_off = True
        if error is not None:
            raise error
        return Response(data={"old": True})

    def deposed() -> None:
        house.lead, house.is_cut_off = 0, False

    house.run, house.on_pause = run, deposed
    house.is_cut_off = operation == "read"
    if operation == "read":
        assert (await house.ask(operation)).data == {"old": False}
        assert house.events[-2:] == ["read index", "run"]
    else:  # nobody knows whether it did something that is no write
        with pytest.raises(Unavailable, match="ask again"):
            await house.ask(operation)


async def test_a_node_alone_may_be_sealed_while_it_answers() -> None:
    house = House(is_active=True)
    house.confirm = lambda _term: None

    async def run(request):
        del house.confirm
        house.lead, house.is_cut_off = 0, True
        return Response()

    house.run = run
    assert await house.ask() == Response()
    assert house.events == ["run"]


async def test_what_made_another_node_active_is_not_done_again() -> None:
    house = House(is_active=True)

    async def step_down(request):
        note_act()
        house.lead = 0

    house.run = step_down
    assert await house.ask("update") is None
    assert house.events == ["run"]


async def test_a_refused_write_goes_to_the_next_active_node() -> None:
    house = House(is_active=True)

    async def run(request):
        ticket = Ticket()
        CURRENT.get().follow(ticket)
        ticket.fail(NotActive("lost"))
        house.lead = 0
        ticket.result()

    house.run = run
    answer = await house.ask("update")
    assert house.events == ["run", "forward"]
    assert answer.raw.body == b"{}"
    assert house.request.index == 7


@pytest.mark.parametrize("fate", ["committed", "uncertain", "pending"])
async def test_what_may_have_happened_is_never_sent_on(fate) -> None:
    house = House(is_active=True)

    async def run(request):
        ticket = Ticket()
        CURRENT.get().follow(ticket)
        if fate == "committed":
            ticket.settle(3)
        elif fate == "uncertain":
            ticket.fail(CommitUnknown("?"))
        house.lead = 0
        raise NotActive("lost")

    house.run = run
    with pytest.raises(CommitUnknown):
        await house.ask("update")
    assert "forward" not in house.events


# --- on a standby


async def test_reads_are_answered_where_they_land() -> None:
    house = House()
    for operation in ("read", "list", "scan", "help"):
        house.events.clear()
        assert (await house.ask(operation)).data == {"path": "secret/x"}
        assert house.events == ["read index", "run"]


async def test_everything_else_goes_to_the_active_node_once() -> None:
    for operation in ("update", "create", "patch", "delete"):
        house = House()
        answer = await house.ask(operation)
        assert house.events == ["forward"]
        assert (answer.raw.status, answer.raw.content_type, answer.raw.headers) == (
            200,
            "application/json",
            {"X-More": "1"},
        )
        assert house.request.index == 7
    assert house.gateway.forwarded == 1


async def test_where_a_path_declares_it() -> None:
    house = House()
    house.where = Where.ANY
    await house.ask("update")
    assert house.events == ["read index", "run"]
    house.events.clear()
    house.where = Where.ACTIVE
    await house.ask("update")
    assert house.events == ["forward"]
    house.events.clear()
    house.where = Where.OWN

    async def run(request):
        request.declaration = Path("seal", where=Where.OWN)
        raise NotActive("sealed here")

    house.run = run
    with pytest.raises(NotActive):
        await house.ask("update")
    assert house.events == ["read index", "run"]


async def test_what_is_about_this_node_needs_no_proof_afterwards() -> None:
    house = House(is_active=True)

    async def run(request):
        request.declaration = Path("seal", where=Where.OWN)
        house.is_cut_off = True

    house.run = run
    await house.ask("update")
    assert house.events == ["run"]


async def test_what_turns_out_to_write_is_sent_on_whole() -> None:
    house = House()
    house.run = raising(NotActive("standby"))
    await house.ask("read")
    assert house.events == ["read index", "run", "forward"]
    assert house.sent.path == "secret/x"


async def test_wrapped_reads_and_those_that_ask_for_it_go_to_the_active_node() -> None:
    for wishes in ({"wrap": 60.0}, {"X_Vault_Forward": "active-node"}):
        house = House()
        await house.ask(**wishes)
        assert house.events == ["forward"]


async def test_a_refused_forward_is_tried_again_elsewhere() -> None:
    house = House()
    house.forward_results = [ForwardRefused("not active"), ForwardRefused("not active")]
    await house.ask("update")
    assert house.events == ["forward"] * 3


async def test_this_node_may_become_active_meanwhile() -> None:
    house = House()
    house.forward_results = [ForwardRefused("nobody is")]
    house.run = committing(4)

    def win() -> None:
        house.lead = 3

    house.on_pause = win
    await house.ask("update")
    assert house.events == ["forward", "run"]


async def test_an_unknown_fate_is_told_and_nothing_else_is_tried() -> None:
    house = House()
    house.forward_results = [ForwardUnknown("lost")]
    with pytest.raises(CommitUnknown):
        await house.ask("update")
    assert house.events == ["forward"]
    assert house.gateway.unknown == 1


async def test_clients_are_sent_to_a_node_that_cannot_be_reached_from_here() -> None:
    house = House()
    house.forward_results = [ForwardRefused("cannot be reached")] * 1_000_000
    with pytest.raises(RedirectToActive) as caught:
        await house.ask("update")
    assert caught.value.address == "http://active:8200"
    house.address = ""
    with pytest.raises(Unavailable, match="no active"):
        await house.ask("update")


async def test_who_wants_no_forwarding_is_sent_away_at_once_unless_it_can_be_answered() -> None:
    house = House()
    with pytest.raises(RedirectToActive):
        await house.ask("update", X_Vault_No_Request_Forwarding="1")
    assert not house.events
    await house.ask("read", X_Vault_No_Request_Forwarding="1")
    assert house.events == ["read index", "run"]
    house.run = raising(NotActive("it writes"))
    with pytest.raises(RedirectToActive):
        await house.ask("read", X_Vault_No_Request_Forwarding="1")


# --- an index that was seen


async def test_a_node_whose_disk_is_full_has_reads_answered_by_the_active_one() -> None:
    house = House()
    house.is_stuck = True
    assert (await house.ask("read")).raw.body == b"{}"
    assert house.events == ["forward"]
    house.where = Where.OWN
    assert (await house.ask("read")).data == {"path": "secret/x"}


async def test_an_index_is_waited_for() -> None:
    house = House()
    house.applied_index = 5
    await house.ask(**{HEADER: write_index("c", 5)})
    assert house.events == ["read index", "run"]
    with pytest.raises(PreconditionFailed):
        await house.ask(**{HEADER: write_index("c", 6)})
    await house.ask(**{HEADER: write_index("c", 6), INCONSISTENT: "forward-active-node"})
    assert house.events[-1] == "forward"
    with pytest.raises(PreconditionFailed):
        await house.ask(**{HEADER: write_index("other", 1)})


# --- for other nodes


async def test_what_another_node_sent_is_answered_here_or_refused() -> None:
    house = House(is_active=True)
    house.run = committing(8, Response(data={}))
    request = Request(Operation.UPDATE, "x")
    assert (await house.gateway.handle_forwarded(request)).data == {}
    assert request.index == 8
    house.run = raising(NotActive("lost"))
    with pytest.raises(ForwardRefused):
        await house.gateway.handle_forwarded(request)
    house.run = committing(9, error=NotActive("lost half-way"))
    with pytest.raises(CommitUnknown):
        await house.gateway.handle_forwarded(request)
    house.lead = 0
    with pytest.raises(ForwardRefused):
        await house.gateway.handle_forwarded(request)
    assert "forward" not in house.events  # never sent on twice


async def test_what_its_sender_can_find_is_written_in_one_lead_only() -> None:
    """In a later one of this node it may have been sent to another one meanwhile."""
    house = House(is_active=True)
    request = Request(Operation.UPDATE, "x", id="r")
    request.lead = house.lead - 1
    with pytest.raises(ForwardRefused):
        await house.gateway.handle_forwarded(request)
    assert not house.events
    request.lead = house.lead + 1

    async def run(request):
        changes = CURRENT.get()
        changes.look_over(settled)
        house.lead += 1
        changes.look_over(settled)

    settled = Ticket()
    settled.settle(1)
    house.run = run
    with pytest.raises(ForwardRefused):
        await house.gateway.handle_forwarded(request)
    assert house.events == ["run"]


async def test_an_answer_that_cannot_be_read_is_none() -> None:
    house = House()
    house.forward_results = [Answer({}, b"")]
    with pytest.raises(Unavailable):
        await house.ask("update")


async def test_things_that_are_no_requests_are_sent_until_somebody_takes_them() -> None:
    house = House()

    async def forward(header, payload, seconds):
        house.events.append(header["kind"])
        if len(house.events) < 3:
            raise ForwardRefused("wait")
        return Answer({"status": "204", "type": ""}, b"")

    house.gateway._forward = forward
    assert (await house.gateway.send({"kind": "echo"}, b"")).status == 204
    assert house.events == ["echo"] * 3
