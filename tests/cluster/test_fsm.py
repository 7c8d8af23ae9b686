"""The state machine is deterministic, applies entries in order, and counts generations."""

import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_cluster.command import encode_write
from strongroom_cluster.errors import CommandInvalid
from strongroom_cluster.fsm import GENERATION_CLASSES, StateMachine
from strongroom_storage.backend import Backend
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.backends.lmdb import LMDBBackend

KEYS = st.sampled_from([b"a", b"logical/x", *(prefix + b"x" for prefix in GENERATION_CLASSES), b"sys/policyx"])
COMMANDS = st.lists(st.lists(st.tuples(KEYS, st.none() | st.binary(min_size=1, max_size=9)), max_size=6), max_size=8)


def read_records(backend: Backend) -> dict[bytes, bytes | None]:
    seek, records, position = backend.create_seeker(), {}, b"\x00"
    while (key := seek(position)) is not None:
        records[key] = backend.get(key)
        position = key + b"\x00"
    return records


@pytest.mark.integration
@settings(max_examples=40)
@given(COMMANDS, st.integers(0, 8))
def test_same_log_gives_the_same_store_on_every_backend(
    commands: list[list[tuple[bytes, bytes | None]]], restart_at: int
) -> None:
    log = [encode_write(operations) for operations in commands]
    with tempfile.TemporaryDirectory() as directory:
        memory, disk = StateMachine(InmemBackend()), LMDBBackend(Path(directory))
        for index, command in enumerate(log, 1):
            memory.apply(index, 1, command)
        machine = StateMachine(disk)
        for index, command in enumerate(log, 1):
            machine.apply(index, 1, command)
            if index == restart_at:
                disk.close()
                disk = LMDBBackend(Path(directory))
                machine = StateMachine(disk)
                assert (machine.applied_index, machine.applied_term) == (index, 1)
        assert read_records(disk) == read_records(memory.backend)
        disk.close()


def test_record_stores_the_log_index_of_its_last_write() -> None:
    machine = StateMachine(InmemBackend())
    machine.apply(1, 1, encode_write([(b"a", b"\x00one"), (b"b", b"\x00two")]))
    machine.apply(2, 1, encode_write([(b"b", b"\x00three")]))
    assert machine.backend.get(b"a") == bytes(7) + b"\x01\x00one"
    assert machine.backend.get(b"b") == bytes(7) + b"\x02\x00three"


def test_generation_counter_of_a_prefix_group_is_incremented_once_per_command_that_modifies_its_keys() -> None:
    machine = StateMachine(InmemBackend())
    machine.apply(1, 1, encode_write([(b"core/mounts/a", b"x"), (b"core/auth/b", b"x"), (b"core/mountsx", b"x")]))
    machine.apply(2, 1, encode_write([(b"core/auth/b", None), (b"sys/policy/acl/p", b"x")]))
    machine.apply(3, 1, encode_write([(b"logical/x", b"x")]))
    counts = {name: machine.backend.get(b"\x00generation/" + name) for name in (b"mounts", b"policy", b"identity")}
    assert counts == {b"mounts": bytes(7) + b"\x02", b"policy": bytes(7) + b"\x01", b"identity": None}


def test_index_gaps_repeats_and_invalid_commands_are_rejected() -> None:
    machine = StateMachine(InmemBackend())
    machine.apply(1, 1, encode_write([(b"a", b"x")]))
    before = read_records(machine.backend)
    for index in (0, 1, 3):
        with pytest.raises(ValueError, match="does not follow"):
            machine.apply(index, 1, encode_write([(b"a", b"y")]))
    with pytest.raises(CommandInvalid):
        machine.apply(2, 1, b"nonsense")
    assert read_records(machine.backend) == before


@pytest.mark.parametrize("index", [1, 3])
def test_noop_entry_must_follow_the_last_entry(index) -> None:
    machine = StateMachine(InmemBackend())
    machine.apply_noop(1, 1)
    with pytest.raises(ValueError, match="does not follow"):
        machine.apply_noop(index, 1)


@pytest.mark.parametrize(
    ("key", "name"),
    [
        (b"core/auth/a", b"mounts"),
        (b"identity/group/id/a", b"groups"),
        (b"identity/group/parent/a", b"groups"),
        (b"identity/entity/a", b"identity"),
        (b"sys/quota/a", b"quota"),
        (b"core/config/a", b"config"),
        *((key, b"keys") for key in (b"core/keyring", b"core/seal-config", b"core/recovery-key", b"core/hsm/a")),
    ],
)
def test_deleting_a_key_increments_the_generation_counter_for_its_prefix(key, name) -> None:
    machine = StateMachine(InmemBackend())
    machine.apply(1, 1, encode_write([(b"logical/x", b"x"), (key, None)]))
    assert machine.backend.get(b"\x00generation/" + name) == bytes(7) + b"\x01"
