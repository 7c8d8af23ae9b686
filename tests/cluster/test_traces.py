"""Traces of forwarded requests: the log reports either all of a request's writes, or no result yet."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.command import encode_write
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.traces import TracedWrite, build_request_tag
from strongroom_storage.backends.inmem import InmemBackend

REQUESTS = ("a", "b", "c")
TRANSACTIONS = st.lists(st.tuples(st.sampled_from((*REQUESTS, "of a client")), st.integers(1, 3)), max_size=4)
TERMS = st.lists(st.tuples(st.integers(1, 3), st.lists(TRANSACTIONS, max_size=4)), min_size=2, max_size=4)


@pytest.mark.integration
@given(TERMS, st.integers(0, 3))
def test_writes_of_a_traced_request_are_reported_only_after_a_later_term_has_started(terms, sent_position) -> None:
    """Several leaders commit batched transactions of several requests, and the traces must match the log."""
    machine, index, term, number = StateMachine(InmemBackend()), 0, 0, 0
    sent_term = 0  # the term in which the requests are sent; tags of earlier terms belong to other requests
    expected = {}
    for position, (step, commands) in enumerate(terms):
        term, index = term + step, index + 1
        machine.apply_noop(index, term)
        if position == min(sent_position, len(terms) - 2):
            sent_term = term
            expected = {request: [] for request in REQUESTS}
            for request in REQUESTS:
                machine.traces.start_trace(request, term)
        for request in expected:
            assert machine.traces.find_writes(request) == (expected[request] if term > sent_term else None)
        if sent_term and term > sent_term:
            return
        for transactions in commands:
            operations, index = [], index + 1
            for request, count in transactions:
                keys = tuple(f"k{number + offset}" for offset in range(count))
                number += count
                operations += [(key.encode(), b"v") for key in keys]
                if request in REQUESTS:
                    operations.append(build_request_tag(request, count))
                    if sent_term:
                        expected[request].append(TracedWrite(index, keys))
            machine.apply(index, term, encode_write(operations))
            assert all(machine.traces.find_writes(request) is None for request in REQUESTS)
    raise AssertionError("no later lead")


def test_request_tag_is_not_stored() -> None:
    signed, plain = StateMachine(InmemBackend()), StateMachine(InmemBackend())
    signed.apply(1, 1, encode_write([(b"k", b"v"), build_request_tag("a", 1)]))
    plain.apply(1, 1, encode_write([(b"k", b"v")]))
    assert list(signed.backend.open_read_view().items()) == list(plain.backend.open_read_view().items())


def test_write_trace_has_no_result_after_a_snapshot_is_installed() -> None:
    machine = StateMachine(InmemBackend())
    machine.traces.start_trace("a", 1)
    machine.reload()  # another node's state was installed
    machine.apply_noop(1, 2)
    assert machine.traces.find_writes("a") is None


def test_stopped_trace_is_discarded() -> None:
    machine = StateMachine(InmemBackend())
    machine.traces.start_trace("a", 1)
    machine.traces.stop_trace("a")
    machine.apply(1, 1, encode_write([(b"k", b"v"), build_request_tag("a", 1)]))
    machine.apply_noop(2, 2)
    assert machine.traces.find_writes("a") is None
