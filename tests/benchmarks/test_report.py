"""The report and the README's headline show what the result files hold."""

import subprocess

import pytest

from benchmarks.jobs import run as jobs
from benchmarks.macro import cost, footprint, postgresql, sizes
from benchmarks.macro.cases import AUDITED, PLANS, PRODUCTION
from benchmarks.macro.rounds import build_row
from benchmarks.report.run import PAGE, README, as_markdown, replace_generated_part
from benchmarks.report.sections import STALL_ROWS_SHOWN, build_sections, report_stalls
from benchmarks.report.summary import (
    build_encryption_summary,
    build_headline,
    build_job_summary,
    build_overload_summary,
    build_postgresql_summary,
    build_size_summary,
    build_summary,
)
from benchmarks.results import PROJECT, describe_machine, load_latest


def build_result(commit, **fields):
    common = {"date": "2026-01-01", "machine": describe_machine(), "command": "run", "missed": [], "footprints": []}
    return {**common, "versions": {"commit": commit}, **fields}


def build_comparison(*, has_vault=True):
    figures = [{"cpu_us": cpu, "per_second": 1e6 / cpu, "p50_us": 1.0, "p99_us": 2.0} for cpu in (100, 500, 1000)]
    rows = [build_row(case, [figures[: 2 + (has_vault and case.includes_vault)]]) for case in PLANS["short"].cases()]
    return build_result("bbbbbbb", rows=rows, method={"vault": "2.0.1"} if has_vault else {})


def build_cost(*, workers=3, login_us=250):
    def measure(cpu_us, core_cpu_us=0):
        return {"cpu_us": cpu_us, "core_cpu_us": core_cpu_us or cpu_us, "per_second": 1, "p50_us": 1, "p99_us": 2}

    rows = []
    for row in cost.ROWS:
        ours = measure(login_us if row.name == "kubernetes" else 100)
        servers = {"strongroom": ours, "openbao": measure(500)}
        if workers and row.compares_workers:
            servers["strongroom+workers"] = measure(150, 60)
        rows.append(cost.summarize_rounds(row, [servers]))
    idle = {"strongroom": {"core_percent": 0.5, "private_mib": 60}, "openbao": {"core_percent": 1, "private_mib": 20}}
    rows += [{"name": name, "servers": idle} for name in cost.IDLE_ROWS]
    return build_result("ccccccc", rows=rows, method={"workers": workers})


def build_sizes():
    figures = {"strongroom": 100, "openbao": 200, "cpu_ratio": 2.0, "cpu_ratios": [1.5, 2.5]}
    rows = [point._asdict() | figures for point in sizes.POINTS]
    rows[-1]["cpu_ratio"] = 0.9
    footprints = [
        footprint.build_row(title, unit, {"strongroom": ours, "openbao": 60}, target)
        for title, unit, ours, target in (
            ("CLI", "ms", 50, 1.1),
            ("Connection, private", "KiB", 50, 1.8),
            ("Before, private", "MiB", 70, 0),
            ("Later, private", "MiB", 120, 0),
            ("Later, resident", "MiB", 200, 0),
        )
    ]
    return build_result("ddddddd", rows=rows, footprints=footprints, method={})


def build_postgresql(openbao_us):
    common = {"database_cpu_us": 30, "per_second": 1, "p50_us": 1, "p99_us": 2}
    figures = [common | {"cpu_us": cpu_us} for cpu_us in (100, openbao_us)]
    rows = [{"title": title, **build_row(case, [figures])} for title, case in postgresql.CASES.items()]
    failovers = {
        "strongroom": {"median_ms": 200, "max_ms": 300, "times": 5},
        "openbao": {"median_ms": 9000, "max_ms": 12000, "times": 5},
    }
    return build_result("eeeeeee", rows=rows, failovers=failovers, method={})


def render(**latest):
    return {section.title: "\n".join(map(as_markdown, section.parts)) for section in build_sections(latest)}


@pytest.mark.parametrize("plan", ["short", "full"])
def test_comparison_plan_includes_the_published_cases(plan):
    assert {*AUDITED, *PRODUCTION} <= set(PLANS[plan].cases())


def test_production_configuration_is_compared_once_with_each_peer():
    page = render(compare=build_comparison(), cost=build_cost())
    assert "| encrypt, production | 1,000 | 10.0x |" in page["Comparison with Vault"]
    assert "| encrypt, production | openbao | 1 |" in page["Cost from idle to saturated"]
    assert "| encrypt, audit | 100 | 500 | 5.0x |" in page["Comparison with OpenBao"]
    assert "| encrypt, production |" not in page["Comparison with OpenBao"]


def test_report_does_not_mention_vault_if_vault_was_not_benchmarked():
    assert "Vault" not in str(render(compare=build_comparison(has_vault=False)))


def test_performance_page_shows_ordinary_load_workers_and_where_we_are_behind():
    page = replace_generated_part(PAGE.read_text(), build_summary(build_cost()))
    assert page.count("at commit") == page.count("at commit ccccccc") == 1
    assert page.index("| Read, 100 per second | 100 µs | 500 µs | 5.0x |") < page.index("| Read, saturated |")
    assert "| Idle single node, private memory | 60 MiB | 20 MiB | **0.3x, behind** |" in page
    assert "| Write, saturated | 100 | 150 | 60 | 500 |" in page
    assert "Workers" not in str(build_summary(build_cost(workers=0)))


def test_cost_benchmark_lists_its_missed_targets():
    assert cost.list_missed_targets(build_cost(login_us=500)["rows"]) == [
        "node-read: with workers, the core process spends 60% as much, wanted 50%",
        "kubernetes: CPU 1.0x, wanted 1.5x",
    ]


def test_report_shows_sizes_batches_and_memory():
    page = replace_generated_part(PAGE.read_text(), build_size_summary(build_sizes()))
    assert "| Ed25519 verify, batch of 100 | 100 µs | 200 µs | 2.0x |" in page
    assert "| Later, resident | 200 MiB | 60 MiB | **0.3x, behind** |" in page
    details = render(compare=build_comparison(), sizes=build_sizes())["Sizes and batches"]
    assert "| Encrypt, 512 KiB | 100 | 200 | 2.0x | 1.5 to 2.5 |" in details


def test_sizes_benchmark_lists_its_missed_targets():
    result = build_sizes()
    assert list(sizes.list_missed_targets(result["rows"], result["footprints"])) == [
        "KV write, 512 KiB: CPU 0.9x, wanted 1.0x",
        "Connection, private: 1.20x, wanted 1.8x",
        "Later, private: 120 MiB, wanted 105 MiB",
    ]


def test_job_is_reported_with_its_lead_growth_stall_and_missed_targets():
    compared = {"strongroom": [100, 900, 200], "openbao": [20, 90, 40]}
    rows = [
        jobs.build_row(jobs.JOBS["import"], compared, {"strongroom": [3000], "stall_ms": 251}),
        jobs.build_row(jobs.JOBS["yaml"], compared | {"stall_ms": 250}, {"strongroom": [40]}),
    ]
    assert list(jobs.list_missed_targets(rows)) == [
        "`kv import`: lead 0.2, wanted 0.22",
        "`kv import`: growth 1.5, wanted 1.25",
        "`kv import`: stall 251 ms, wanted 250 ms",
        "`secrets list -format=yaml`: lead 0.2, wanted 1.1",
    ]
    result = build_result("bbbbbbb", rows=rows, method={})
    page = replace_generated_part(PAGE.read_text(), build_job_summary(result))
    assert "| `kv import` | 1,000 secrets | 200 ms | the same writes on eight connections | 40 ms | 0.20x |" in page
    assert "| `secrets list -format=yaml` | 500 mounts | 200 ms | 40 ms | **0.2x, behind** |" in page
    details = render(compare=build_comparison(), jobs=result)["Whole jobs"]
    assert "| `secrets list -format=yaml` | 500 mounts | 50 | 40 | 0.50 | 250 |" in details


def test_report_shows_costs_and_failovers_on_postgresql():
    result = build_postgresql(openbao_us=300)
    page = replace_generated_part(PAGE.read_text(), build_postgresql_summary(result))
    assert "| Write, saturated, on all nodes | 100 µs | 300 µs | 3.0x |" in page
    assert "| Failover after a kill, median | 200 ms | 9,000 ms | 45.0x |" in page
    details = render(compare=build_comparison(), postgresql=result)["PostgreSQL storage"]
    assert "| Read, saturated, on the active node | openbao | 300 | 30 |" in details
    assert "| strongroom | 200 | 300 | 5 |" in details


def test_report_shows_the_writes_a_second_of_overloaded_clusters_that_got_the_same_rate():
    figures = [("Strongroom", 1, 1500, 900), ("OpenBao", 1, 1500, 0)]
    figures += [("Strongroom", 2, 1500, 1300), ("OpenBao", 2, 1500, 50)]
    figures += [("Strongroom", 3, 1349, 1349), ("OpenBao", 3, 1500, 0)]  # a client fell behind
    rows = [
        {"load": "Burst", "server": server, "pair": pair, "capacity": 750, "rate": 1500}
        | {"offered": offered, "served": served}
        for server, pair, offered, served in figures
    ]
    result = build_result("bbbbbbb", rows=rows, method={"seconds": 24, "pairs": 3})
    page = replace_generated_part(PAGE.read_text(), build_overload_summary(result))
    assert "| Writes a second | Offered | Strongroom | OpenBao |" in page
    assert "| Burst | 1,500 | 1,100 | 25 |" in page
    details = render(compare=build_comparison(), overload=result)["Overload"]
    assert "| Burst | Strongroom | 3 | 750 | 1,500 | 1,349 | 1,349 |" in details


def test_postgresql_benchmark_lists_its_missed_targets():
    assert not list(postgresql.list_missed_targets(build_postgresql(openbao_us=200)["rows"], 999))
    assert list(postgresql.list_missed_targets(build_postgresql(openbao_us=199)["rows"][:1], 1000)) == [
        "Read, saturated, on all nodes: CPU 1.99x, wanted 2x",
        "Longest failover: 1000 ms, wanted below 1000",
    ]


def test_section_measured_at_another_commit_shows_that_commit():
    move = build_result("aaaaaaa", title="Moving", method={"description": "Moves."}, rows=[])
    assert "commit aaaaaaa" in render(compare=build_comparison(), move=move)["Moving"]


def test_generated_table_in_the_readme_is_replaced():
    first = replace_generated_part(README.read_text(), build_headline(build_cost()))
    second = replace_generated_part(first, build_headline(build_cost(login_us=1000)))
    assert "| Kubernetes login, one node | 250 µs | 500 µs | 2.0x |\n" in first
    assert "| Kubernetes login, one node | 1,000 µs | 500 µs | **0.5x, behind** |\n" in second
    assert second.count("| Kubernetes login") == 1


@pytest.mark.integration
def test_a_missed_target_does_not_stop_the_other_benchmarks():
    command = ["make", "-s", "bench", "READY=", "BENCH=sh -c 'echo ran $$0; test $$0 != a'", "B=a b"]
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert result.stdout.splitlines() == ["ran a", "ran b", "failed, or missed a target: [a]"]
    assert result.returncode


def test_stall_report_has_the_longest_stalls_and_every_missed_target():
    rows = [{"name": str(value), "value": value, "at most": 1 if value == 2 else 100} for value in range(100)]
    _, _, table, *_ = report_stalls({"rows": rows, "missed": ["2"], "method": {"description": ""}})
    assert [int(row[0]) for row in table.rows[1:]] == [*range(99, 99 - STALL_ROWS_SHOWN, -1), 2]


def test_encryption_costs_reach_the_readme_and_the_performance_page():
    result = load_latest("encryption")
    (table,) = build_headline(build_cost(), result)
    assert "works with OpenBao too" in table.rows[-1][0]
    assert f"| {' | '.join(table.rows[-1])} |" in README.read_text()
    assert "\n\n".join(map(as_markdown, build_encryption_summary(result))) in PAGE.read_text()
