"""The report and the README's headline show what the result files hold."""

import subprocess

import pytest

from benchmarks.macro.cases import PLANS, PRODUCTION
from benchmarks.macro.rounds import build_row
from benchmarks.report.run import README, as_markdown, replace_headline
from benchmarks.report.sections import build_sections
from benchmarks.results import PROJECT, describe_machine


def build_result(commit, **fields):
    common = {"date": "2026-01-01", "machine": describe_machine(), "command": "run", "missed": [], "footprints": []}
    return {**common, "versions": {"commit": commit}, **fields}


def build_comparison(*, has_vault=True):
    figures = [{"cpu_us": cpu, "per_second": 1e6 / cpu, "p50_us": 1.0, "p99_us": 2.0} for cpu in (100, 500, 1000)]
    rows = [build_row(case, [figures[: 2 + (has_vault and case.includes_vault)]]) for case in PLANS["short"].cases()]
    return build_result("bbbbbbb", rows=rows, method={"vault": "2.0.1"} if has_vault else {})


def render(**latest):
    return {section.title: "\n".join(map(as_markdown, section.parts)) for section in build_sections(latest)}


@pytest.mark.parametrize("plan", ["short", "full"])
def test_comparison_plan_includes_the_production_cases(plan):
    assert set(PRODUCTION) <= set(PLANS[plan].cases())


def test_the_production_rows_show_both_peers():
    page = render(compare=build_comparison())
    assert "| `kv-write` | 10,000 | 2,000 | 1,000 |" in page["Summary"]
    assert "Vault 2.0.1" in page["Summary"]
    assert "| encrypt, production | 100 | 1,000 | 10.0x |" in page["Comparison with Vault"]
    assert "| encrypt, production | 100 | 500 | 5.0x |" in page["Comparison with OpenBao"]


def test_a_run_without_vault_does_not_mention_it():
    assert "Vault" not in str(render(compare=build_comparison(has_vault=False)))


@pytest.mark.parametrize(("commit", "is_named"), [("aaaaaaa", True), ("bbbbbbb", False)])
def test_a_section_from_another_commit_names_it(commit, is_named):
    move = build_result(commit, title="Moving", method={"description": "Moves."}, rows=[])
    assert (f"at commit {commit}" in render(compare=build_comparison(), move=move)["Moving"]) is is_named


def test_the_headline_of_the_readme_is_replaced():
    first = replace_headline(README.read_text(), build_comparison())
    second = replace_headline(first, build_comparison(has_vault=False))
    assert "| `kv-read` | 10,000 | 2,000 | 1,000 |\n" in first
    assert "| `kv-read` | 10,000 | 2,000 |\n" in second
    assert second.count("| `kv-read` |") == 1


@pytest.mark.integration
def test_a_missed_target_does_not_stop_the_other_benchmarks():
    command = ["make", "-s", "bench", "READY=", "BENCH=sh -c 'echo ran $$0; test $$0 != a'", "B=a b"]
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert result.stdout.splitlines() == ["ran a", "ran b", "failed, or missed a target: [a]"]
    assert result.returncode
