"""The roster stores each node's record when it changes, and preserves an operator's non-voter setting."""

import pytest

from strongroom_node.ha.roster import NodeRecord, Roster, build_own_record, is_valid_record

RECORD = build_own_record("http://a:8200", "https://a:8201", "1.2")


@pytest.fixture
def clock():
    return [100.0]


@pytest.fixture
def roster(store, clock):
    return Roster(store.barrier, lambda: clock[0])


async def test_node_record_is_written_only_if_it_changed(store, roster) -> None:
    assert roster.find("a") == NodeRecord()
    await roster.store_record("a", RECORD)
    assert roster.find("a") == RECORD
    index = store.applied_index
    await roster.store_record("a", RECORD)
    assert store.applied_index == index
    moved = build_own_record("http://b:8200", "https://b:8201", "1.2")
    await roster.store_record("a", moved)
    assert roster.find("a") == moved


async def test_status_report_of_a_standby_does_not_override_an_operators_non_voter_setting(roster) -> None:
    await roster.store_record("a", RECORD)
    await roster.set_non_voter("a", non_voter=True)
    await roster.store_record("a", build_own_record("http://c:8200", "https://c:8201", "1.3"))
    assert roster.find("a").non_voter
    await roster.set_non_voter("a", non_voter=False)
    assert not roster.find("a").non_voter
    await roster.set_non_voter("unheard", non_voter=True)
    assert roster.find("unheard").non_voter


async def test_time_since_the_last_status_report_of_a_standby_is_reset_when_this_node_becomes_active(
    roster, clock
) -> None:
    assert roster.measure_echo_age("a") is None
    await roster.store_record("a", RECORD)
    clock[0] += 7
    assert roster.measure_echo_age("a") == 7
    roster.reset_echo_times()
    assert roster.measure_echo_age("a") is None


async def test_deleting_a_node_record_also_clears_the_time_of_its_last_status_report(roster) -> None:
    await roster.store_record("a", RECORD)
    await roster.delete_record("a")
    assert roster.find("a") == NodeRecord()
    assert roster.measure_echo_age("a") is None


@pytest.mark.parametrize("field", ["api_address", "cluster_address", "hostname", "version"])
@pytest.mark.parametrize("text", ["x" * 513, "a\nb", "\x1b[31m"])
def test_node_record_with_an_overlong_field_or_control_characters_is_invalid(field, text) -> None:
    assert is_valid_record(RECORD)
    assert not is_valid_record(NodeRecord(**{field: text}))
