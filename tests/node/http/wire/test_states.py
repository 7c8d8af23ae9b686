"""The protocol of a connection, walked through without one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.wire import states
from strongroom_node.http.wire.states import State

EVENTS = [value for name, value in vars(states).items() if name.isupper() and isinstance(value, dict)]


def walk(*events):
    """The state after some events, from the beginning."""
    state = states.HEAD
    for event in events:
        state = event[state]
    return state


def test_messages_follow_each_other():
    assert walk(states.SENT) is states.HEAD
    assert walk(states.BEGUN, states.SENT, states.TASK_ENDED) is states.HEAD
    assert walk(states.BODY_EXPECTED, states.BEGUN, states.SENT, states.TASK_ENDED) is states.HEAD
    assert walk(states.UPLOAD_BEGUN, states.UPLOAD_READ, states.SENT, states.TASK_ENDED) is states.HEAD


@pytest.mark.parametrize(
    "events",
    [
        (states.UPLOAD_BEGUN, states.SENT),  # the rest of the body would be read as a message
        (states.BEGUN, states.BEGUN),  # answers would overtake each other
        (states.BEGUN, states.BODY_EXPECTED),
        (states.BEGUN, states.SENT, states.BEGUN),
        (states.BEGUN, states.SENT, states.SENT),
        (states.BODY_EXPECTED, states.BODY_EXPECTED),  # a body would be read as a head
        (states.REST_REFUSED, states.BEGUN),
    ],
)
def test_what_cannot_happen(events):
    assert walk(*events[:-1]) in State
    with pytest.raises(KeyError):
        walk(*events)


@given(st.lists(st.sampled_from(EVENTS), max_size=12))
def test_nothing_leads_back_from_the_end(events):
    state = states.HEAD
    for event in events:
        after = event.get(state, state)
        assert state < states.PASSED or after >= states.PASSED
        assert state is not states.GONE or after is states.GONE
        state = after


def test_any_state_may_be_the_last():
    for state in State:
        assert states.LOST[state] is states.GONE
        assert states.CLOSED[state] in {states.CLOSING, states.GONE}
