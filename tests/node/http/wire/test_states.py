"""The state machine of an HTTP connection, without a connection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.wire import states
from strongroom_node.http.wire.states import ConnectionState

EVENTS = [value for name, value in vars(states).items() if name.isupper() and isinstance(value, dict)]


def apply_events(*events):
    """Return the state after applying the events to the initial state."""
    state = states.HEAD
    for event in events:
        state = event[state]
    return state


def test_connection_waits_for_the_next_request_head_after_a_completed_request():
    assert apply_events(states.RESPONSE_SENT) is states.HEAD
    assert apply_events(states.REQUEST_STARTED, states.RESPONSE_SENT, states.TASK_ENDED) is states.HEAD
    assert (
        apply_events(states.BODY_EXPECTED, states.REQUEST_STARTED, states.RESPONSE_SENT, states.TASK_ENDED)
        is states.HEAD
    )
    assert (
        apply_events(states.UPLOAD_STARTED, states.UPLOAD_READ, states.RESPONSE_SENT, states.TASK_ENDED) is states.HEAD
    )


@pytest.mark.parametrize(
    "events",
    [
        (states.UPLOAD_STARTED, states.RESPONSE_SENT),  # the rest of the body would be read as a message
        (states.REQUEST_STARTED, states.REQUEST_STARTED),  # responses could be reordered
        (states.REQUEST_STARTED, states.BODY_EXPECTED),
        (states.REQUEST_STARTED, states.RESPONSE_SENT, states.REQUEST_STARTED),
        (states.REQUEST_STARTED, states.RESPONSE_SENT, states.RESPONSE_SENT),
        (states.BODY_EXPECTED, states.BODY_EXPECTED),  # a body would be read as a head
        (states.REQUEST_REJECTED, states.REQUEST_STARTED),
    ],
)
def test_invalid_transition_raises(events):
    assert apply_events(*events[:-1]) in ConnectionState
    with pytest.raises(KeyError):
        apply_events(*events)


@pytest.mark.integration
@given(st.lists(st.sampled_from(EVENTS), max_size=12))
def test_closing_states_never_return_to_reading(events):
    state = states.HEAD
    for event in events:
        after = event.get(state, state)
        assert state < states.RELAYING or after >= states.RELAYING
        assert state is not states.DISCONNECTED or after is states.DISCONNECTED
        state = after


def test_connection_can_close_in_any_state():
    for state in ConnectionState:
        assert states.LOST[state] is states.DISCONNECTED
        assert states.CLOSED[state] in {states.CLOSING, states.DISCONNECTED}
