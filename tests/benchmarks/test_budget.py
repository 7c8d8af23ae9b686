"""The instruction budget fails a hot path that has grown, and only on the platform where it was counted."""

from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest

from benchmarks.macro import budget, instructions
from benchmarks.macro.budget import Budget


class FakeNode:
    """A node on which every request takes `count` instructions, or twice as many with an audit device."""

    def __init__(self, count: int) -> None:
        self.count, self.peer = count, self

    def prepare_workload(self, _name: str) -> Iterator[bytes]:
        return iter(())

    def start_counting(self) -> None:
        pass

    def enable_audit(self) -> None:
        self.count *= 2

    def count_instructions(self, _requests: Iterator[bytes], **_options: bool) -> int:
        return self.count


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> FakeNode:
    node = FakeNode(100_000)
    monkeypatch.setattr(instructions, "run_counted_node", lambda *_arguments, **_options: nullcontext(node))
    monkeypatch.setattr(instructions.shutil, "which", str)
    monkeypatch.setattr(budget, "describe_platform", lambda: "this platform")
    monkeypatch.setattr(budget, "FILE", tmp_path / "budget.json")
    budget.save_budget(Budget("this platform", {"kv-read+audit": 300_000, "kv-read": 100_000}))
    return node


@pytest.mark.parametrize("count", [50_000, 105_000])
def test_instruction_count_within_the_tolerance_passes(node: FakeNode, count: int) -> None:
    node.count = count
    assert instructions.main([]) == 0


def test_instruction_count_beyond_the_tolerance_fails_and_reports_the_case(node: FakeNode) -> None:
    node.count = 105_001
    with pytest.raises(SystemExit, match=r"over budget: kv-read\. "):
        instructions.main([])


def test_instruction_budget_of_another_platform_is_reported_as_not_checked(
    node: FakeNode, capsys: pytest.CaptureFixture[str]
) -> None:
    budget.save_budget(Budget("another platform", {"kv-read": node.count // 2}))
    assert instructions.main([]) == 0
    assert "NOT CHECKED" in capsys.readouterr().out


def test_set_budget_changes_only_the_named_case(node: FakeNode) -> None:
    node.count = 123_456
    assert instructions.main(["--set-budget", "kv-read"]) == 0
    assert budget.load_budget().instructions == {"kv-read": 123_000, "kv-read+audit": 300_000}


def test_every_case_in_the_budget_file_is_a_known_workload() -> None:
    cases = budget.load_budget().instructions
    assert {"kv-read", "kv-write", "encrypt"} <= cases.keys()
    assert all(map(instructions.is_known_case, cases))


@pytest.mark.parametrize("case", ["kv-reed", "kv-read+alone"])
def test_unknown_workload_or_variant_is_rejected(case: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        instructions.main([case])
    assert f"no such workload: {case}" in capsys.readouterr().err
