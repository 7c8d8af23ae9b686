"""The protocol of a connection, walked through without one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.wire import states
from strongroom_node.http.wire.states import ConnectionState

EVENTS = [value for name, value in vars(states).items() if name.isupper() and isinstance(value, dict)]


def walk(*events):
    """The state after some events, from the beginning."""
    state = states.HEAD
    for event in events:
        state = event[state]
    return state


def test_messages_follow_each_other():
    assert walk(states.RESPONSE_SENT) is states.HEAD
    assert walk(states.REQUEST_STARTED, states.RESPONSE_SENT, states.TASK_ENDED) is states.HEAD
    assert walk(states.BODY_EXPECTED, states.REQUEST_STARTED, states.RESPONSE_SENT, states.TASK_ENDED) is states.HEAD
    assert walk(states.UPLOAD_STARTED, states.UPLOAD_READ, states.RESPONSE_SENT, states.TASK_ENDED) is states.HEAD


@pytest.mark.parametrize(
    "events",
    [
        (states.UPLOAD_STARTED, states.RESPONSE_SENT),  # the rest of the body would be read as a message
        (states.REQUEST_STARTED, states.REQUEST_STARTED),  # answers would overtake each other
        (states.REQUEST_STARTED, states.BODY_EXPECTED),
        (states.REQUEST_STARTED, states.RESPONSE_SENT, states.REQUEST_STARTED),
        (states.REQUEST_STARTED, states.RESPONSE_SENT, states.RESPONSE_SENT),
        (states.BODY_EXPECTED, states.BODY_EXPECTED),  # a body would be read as a head
        (states.REQUEST_REJECTED, states.REQUEST_STARTED),
    ],
)
def test_what_cannot_happen(events):
    assert walk(*events[:-1]) in ConnectionState
    with pytest.raises(KeyError):
        walk(*events)


@pytest.mark.integration
@given(st.lists(st.sampled_from(EVENTS), max_size=12))
def test_nothing_leads_back_from_the_end(events):
    state = states.HEAD
    for event in events:
        after = event.get(state, state)
        assert state < states.RELAYING or after >= states.RELAYING
        assert state is not states.DISCONNECTED or after is states.DISCONNECTED
        state = after


def test_any_state_may_be_the_last():
    for state in ConnectionState:
        assert states.LOST[state] is states.DISCONNECTED
        assert states.CLOSED[state] in {states.CLOSING, states.DISCONNECTED}
