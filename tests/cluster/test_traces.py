"""What the log shows of requests that another node carried out: all of it, or nothing yet."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.command import encode_write
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.traces import TracedWrite, build_request_tag
from strongroom_storage.backends.inmem import InmemBackend

REQUESTS = ("a", "b", "c")
TRANSACTIONS = st.lists(st.tuples(st.sampled_from((*REQUESTS, "of a client")), st.integers(1, 3)), max_size=4)
LEADS = st.lists(st.tuples(st.integers(1, 3), st.lists(TRANSACTIONS, max_size=4)), min_size=2, max_size=4)


@pytest.mark.integration
@given(LEADS, st.integers(0, 3))
def test_nothing_is_said_before_all_is_there(leads, lead) -> None:
    """Several leads write for several requests, many transactions in one command; then the log says what it holds."""
    machine, index, term, number = StateMachine(InmemBackend()), 0, 0, 0
    sent_in = 0  # the requests are sent in this lead: the signatures of earlier ones are those of others
    expected = {}
    for at, (step, commands) in enumerate(leads):
        term, index = term + step, index + 1
        machine.apply_noop(index, term)
        if at == min(lead, len(leads) - 2):
            sent_in = term
            expected = {request: [] for request in REQUESTS}
            for request in REQUESTS:
                machine.traces.start_trace(request, term)
        for request in expected:
            assert machine.traces.find_writes(request) == (expected[request] if term > sent_in else None)
        if sent_in and term > sent_in:
            return
        for transactions in commands:
            operations, index = [], index + 1
            for request, count in transactions:
                keys = tuple(f"k{number + more}" for more in range(count))
                number += count
                operations += [(key.encode(), b"v") for key in keys]
                if request in REQUESTS:
                    operations.append(build_request_tag(request, count))
                    if sent_in:
                        expected[request].append(TracedWrite(index, keys))
            machine.apply(index, term, encode_write(operations))
            assert all(machine.traces.find_writes(request) is None for request in REQUESTS)
    raise AssertionError("no later lead")


def test_a_signature_leaves_nothing_in_the_store() -> None:
    signed, plain = StateMachine(InmemBackend()), StateMachine(InmemBackend())
    signed.apply(1, 1, encode_write([(b"k", b"v"), build_request_tag("a", 1)]))
    plain.apply(1, 1, encode_write([(b"k", b"v")]))
    assert list(signed.backend.open_read_view().items()) == list(plain.backend.open_read_view().items())


def test_who_has_missed_entries_says_nothing() -> None:
    machine = StateMachine(InmemBackend())
    machine.traces.start_trace("a", 1)
    machine.reload()  # another node's state was installed
    machine.apply_noop(1, 2)
    assert machine.traces.find_writes("a") is None


def test_what_nobody_waits_for_is_not_kept() -> None:
    machine = StateMachine(InmemBackend())
    machine.traces.start_trace("a", 1)
    machine.traces.stop_trace("a")
    machine.apply(1, 1, encode_write([(b"k", b"v"), build_request_tag("a", 1)]))
    machine.apply_noop(2, 2)
    assert machine.traces.find_writes("a") is None
