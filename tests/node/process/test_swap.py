"""A server that cannot lock its memory starts only if that memory cannot reach a disk."""

import pytest

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.process import swap
from strongroom_node.server.diagnosis.machine import check_limits
from strongroom_node.server.node import ServerNode
from strongroom_storage import process_memory

HEADER = "Filename\tType\tSize\tUsed\tPriority\n"
SWAP_ON = HEADER + "/swapfile\tfile\t2097148\t0\t-2\n"


@pytest.mark.guarantee(label="G60")
@pytest.mark.parametrize(
    ("swaps", "cgroup_limit", "disable_mlock", "can_start"),
    [
        (SWAP_ON, None, False, False),
        (SWAP_ON, "max\n", False, False),
        (SWAP_ON, "4096\n", False, False),
        (SWAP_ON, "0\n", False, True),
        (SWAP_ON, None, True, True),
        (HEADER, "max\n", False, True),
        (None, None, False, True),
    ],
)
def test_start_and_diagnose_fail_only_with_usable_swap(
    tmp_path, monkeypatch, swaps, cgroup_limit, disable_mlock, can_start
):
    def fail():
        raise process_memory.MemoryLockFailed("no permission")

    for name, text in (("swaps", swaps), ("memory.swap.max", cgroup_limit)):
        if text is not None:
            (tmp_path / name).write_text(text)
    monkeypatch.setattr(swap, "_SWAPS_FILE", tmp_path / "swaps")
    monkeypatch.setattr(swap, "walk_up_cgroups", lambda: [tmp_path / "unit", tmp_path])
    monkeypatch.setattr(process_memory, "require_lockable_memory", fail)
    node = object.__new__(ServerNode)
    node.config = ServerConfig(disable_mlock=disable_mlock)
    findings = [each for each in check_limits(node.config) if "lock memory" in each.text]
    if can_start:
        node._lock_memory()
        assert not findings
    else:
        with pytest.raises(ConfigInvalid, match=r"cannot lock memory, and swap is on: no permission.*disable_mlock"):
            node._lock_memory()
        assert [(each.status, "disable_mlock" in each.repair) for each in findings] == [("failure", True)]
