"""The report and the README's headline show what the result files hold."""

import subprocess

import pytest

from benchmarks.macro.cases import AUDITED, PLANS, PRODUCTION, Case
from benchmarks.macro.rounds import build_row
from benchmarks.report.run import PAGE, README, as_markdown, replace_generated_part
from benchmarks.report.sections import build_sections
from benchmarks.report.summary import build_summary, tabulate_throughput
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
def test_comparison_plan_includes_the_published_cases(plan):
    assert {*AUDITED, *PRODUCTION} <= set(PLANS[plan].cases())


def test_comparison_with_each_peer_includes_the_production_configuration():
    page = render(compare=build_comparison())
    assert "| encrypt, production | 100 | 1,000 | 10.0x |" in page["Comparison with Vault"]
    assert "| encrypt, production | 100 | 500 | 5.0x |" in page["Comparison with OpenBao"]


def test_report_does_not_mention_vault_if_vault_was_not_benchmarked():
    assert "Vault" not in str(render(compare=build_comparison(has_vault=False)))
    assert "Vault" not in str(build_summary(build_comparison(has_vault=False)))


def test_performance_page_compares_one_run_with_both_vault_and_openbao():
    comparison = build_comparison()
    sign = next(row for row in comparison["rows"] if Case(**row["case"]) == Case("sign"))
    sign["vault"] |= {"cpu_us": 90, "cpu_ratio": 0.9}
    page = replace_generated_part(PAGE.read_text(), build_summary(comparison))
    assert page.count("at commit") == page.count("at commit bbbbbbb") == page.count("Vault 2.0.1") == 1
    for connections in (1, 4, 32):
        assert f"| `kv-write` | {connections} | 100 | 500 | 1,000 | 5.0x | 0.00 | 0.00 | 0.00 |" in page
    assert "| `kv-write` | 10,000 | 2,000 | 1,000 |" in page
    assert "| `sign` | 32 | 100 | 500 | 90 | 0.9x |" in page


def test_section_measured_at_another_commit_shows_that_commit():
    move = build_result("aaaaaaa", title="Moving", method={"description": "Moves."}, rows=[])
    assert "commit aaaaaaa" in render(compare=build_comparison(), move=move)["Moving"]


def test_generated_throughput_table_in_the_readme_is_replaced():
    first = replace_generated_part(README.read_text(), tabulate_throughput(build_comparison()))
    second = replace_generated_part(first, tabulate_throughput(build_comparison(has_vault=False)))
    assert "| `kv-read` | 10,000 | 2,000 | 1,000 |\n" in first
    assert "| `kv-read` | 10,000 | 2,000 |\n" in second
    assert second.count("| `kv-read` |") == 1


@pytest.mark.integration
def test_a_missed_target_does_not_stop_the_other_benchmarks():
    command = ["make", "-s", "bench", "READY=", "BENCH=sh -c 'echo ran $$0; test $$0 != a'", "B=a b"]
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert result.stdout.splitlines() == ["ran a", "ran b", "failed, or missed a target: [a]"]
    assert result.returncode
