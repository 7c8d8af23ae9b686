"""`NodeRecordStore` stores each node's record when it changes, and preserves an operator's non-voter setting."""

import pytest

from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore, build_own_record, is_valid_record
from strongroom_storage.errors import BarrierSealed
from strongroom_storage.view import StorageView

RECORD = build_own_record("http://a:8200", "https://a:8201", "1.2")


@pytest.fixture
def clock():
    return [100.0]


@pytest.fixture
def node_records(store, clock):
    return NodeRecordStore(store.barrier, lambda: clock[0])


async def test_node_record_is_written_only_if_it_changed(store, node_records) -> None:
    assert node_records.find("a") == NodeRecord()
    await node_records.store_record("a", RECORD)
    assert node_records.find("a") == RECORD
    index = store.applied_index
    await node_records.store_record("a", RECORD)
    assert store.applied_index == index
    moved = build_own_record("http://b:8200", "https://b:8201", "1.2")
    await node_records.store_record("a", moved)
    assert node_records.find("a") == moved


async def test_status_report_of_a_standby_does_not_override_an_operators_non_voter_setting(node_records) -> None:
    await node_records.store_record("a", RECORD)
    await node_records.set_non_voter("a", non_voter=True)
    await node_records.store_record("a", build_own_record("http://c:8200", "https://c:8201", "1.3"))
    assert node_records.find("a").non_voter
    await node_records.set_non_voter("a", non_voter=False)
    assert not node_records.find("a").non_voter
    await node_records.set_non_voter("unheard", non_voter=True)
    assert node_records.find("unheard").non_voter


async def test_time_since_the_last_status_report_of_a_standby_is_reset_when_this_node_becomes_active(
    node_records, clock
) -> None:
    assert node_records.measure_echo_age("a") is None
    await node_records.store_record("a", RECORD)
    clock[0] += 7
    assert node_records.measure_echo_age("a") == 7
    node_records.reset_echo_times()
    assert node_records.measure_echo_age("a") is None


async def test_deleting_a_node_record_also_clears_the_time_of_its_last_status_report(node_records) -> None:
    await node_records.store_record("a", RECORD)
    await node_records.delete_record("a")
    assert node_records.find("a") == NodeRecord()
    assert node_records.measure_echo_age("a") is None


@pytest.mark.parametrize("field", ["api_address", "cluster_address", "hostname", "version"])
@pytest.mark.parametrize("text", ["x" * 513, "a\nb", "\x1b[31m"])
def test_node_record_with_an_overlong_field_or_control_characters_is_invalid(field, text) -> None:
    assert is_valid_record(RECORD)
    assert not is_valid_record(NodeRecord(**{field: text}))


async def test_nodes_are_listed_once_for_each_change_of_the_store(store, node_records, monkeypatch) -> None:
    writer = NodeRecordStore(store.barrier, lambda: 0.0)
    assert node_records.all() == {}
    await writer.store_record("a", RECORD)
    assert node_records.all() == {"a": RECORD}
    with monkeypatch.context() as patch:
        patch.delattr(StorageView, "list_page")
        assert node_records.all() == {"a": RECORD}
    await writer.delete_record("a")
    assert node_records.all() == {}
    store.barrier.seal()
    with pytest.raises(BarrierSealed):
        node_records.all()
