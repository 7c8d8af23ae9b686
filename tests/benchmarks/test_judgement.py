"""How the benchmarks evaluate their measurements."""

import pytest

from benchmarks.macro import cases, scale, soak, steps
from benchmarks.macro.cases import OPEN, Case
from benchmarks.macro.rounds import build_row
from benchmarks.report.difference import classify_change


def build_figures(cpu_us, per_second=1000.0, p99_us=1000.0):
    return {"cpu_us": cpu_us, "per_second": per_second, "p50_us": 500.0, "p99_us": p99_us}


@pytest.mark.parametrize("plan", cases.PLANS.values())
def test_benchmark_case_round_trips_through_its_non_default_fields(plan):
    planned = list(plan.cases())
    assert [Case(**case.differences) for case in planned] == planned
    assert len(set(planned)) == len(planned)


def test_ratio_is_the_median_of_the_per_round_ratios():
    row = build_row(
        Case("kv-read"),
        [
            (build_figures(100), build_figures(700)),
            (build_figures(300), build_figures(600)),
            (build_figures(100), build_figures(800)),
        ],
    )
    assert (row["cpu_ratio"], row["cpu_ratios"]) == (7.0, [2.0, 8.0])
    assert row["case"] == {"workload": "kv-read"}


def test_performance_target_applies_only_to_its_benchmark_configuration():
    slow = build_row(Case("kv-read"), [(build_figures(100), build_figures(450))])
    assert "wanted 7.0x" in cases.describe_missed_target(Case("kv-read"), slow)
    assert not cases.describe_missed_target(Case("kv-read", tls=True), slow)
    assert not cases.describe_missed_target(Case("kv-read", connections=1), slow)
    assert "p99" in cases.describe_missed_target(Case("kv-read", loop=OPEN), slow)


def test_single_connection_case_must_meet_its_targets_against_the_fastest_peer():
    def judge(vault):
        case = Case("kv-read", connections=1, audit=True)
        ours = build_figures(100) | {"p50_us": 250.0}
        return cases.describe_missed_target(case, build_row(case, [(ours, build_figures(700), vault)]))

    assert not judge(build_figures(600))
    assert "CPU 5.9x, wanted 6.0x" in judge(build_figures(590))
    assert "p50" in judge(build_figures(600) | {"p50_us": 499.0})


def test_performance_change_is_reported_only_if_the_old_and_new_ratio_ranges_do_not_overlap():
    before = {"cpu_ratio": 7.0, "cpu_ratios": [6.5, 7.5]}
    assert classify_change(before, {"cpu_ratio": 5.0, "cpu_ratios": [4.8, 5.2]}) == "worse"
    assert classify_change(before, {"cpu_ratio": 9.0, "cpu_ratios": [8.0, 9.5]}) == "better"
    assert classify_change(before, {"cpu_ratio": 5.0, "cpu_ratios": [4.8, 6.6]}) == ""
    assert classify_change(before, {"cpu_ratio": 6.9, "cpu_ratios": [6.9, 6.9]}) == ""


def build_samples(**changes):
    defaults = {"bad": 0, "anonymous_mib": 60.0, "descriptors": 20, "disk_mib": 20.0, "cpu_us": 90.0, "p99_us": 3000}
    return [{**defaults, **{name: values[number] for name, values in changes.items()}} for number in range(9)]


def test_soak_fails_if_resource_usage_grows_in_the_last_third_of_the_run():
    assert soak.find_regressions(build_samples()) == []
    assert soak.find_regressions(build_samples(anonymous_mib=[40, 50, 60, 70, 70, 70, 70, 71, 70])) == []
    assert soak.find_regressions(build_samples(anonymous_mib=range(60, 105, 5))) == ["anonymous_mib grew from 80 to 95"]
    assert soak.find_regressions(build_samples(descriptors=range(20, 65, 5))) == ["descriptors grew from 40 to 55"]
    assert soak.find_regressions(build_samples(bad=[0, 1, 0, 0, 0, 0, 0, 2, 0])) == ["3 requests failed"]


def test_scale_benchmark_misses_its_targets_if_costs_grow_with_the_number_of_secrets():
    few = {"kind": "secrets", "count": 1000, "start_seconds": 0.9, "resident_mib": 80, "read_cpu_us": {"read": 70.0}}
    many = few | {"count": 1_000_000}
    assert scale.list_missed_targets([few, many]) == []
    assert (
        len(
            scale.list_missed_targets(
                [few, many | {"start_seconds": 2.0, "resident_mib": 300, "read_cpu_us": {"read": 110.0}}]
            )
        )
        == 3
    )


def test_profile_sample_is_attributed_to_the_innermost_request_step():
    outer = "run (asyncio/runners.py:118);Listener._ask (strongroom_node/http/server/listener.py:293)"
    pipeline = f"{outer};RequestForwarder._here (strongroom_node/ha/forwarder.py:191);Pipeline.handle (strongroom_node/core/pipeline.py:50)"
    read = (
        f"{pipeline};Pipeline._call_engine (strongroom_node/core/pipeline.py:159);get (strongroom_storage/view.py:34)"
    )
    assert steps.compute_shares([f"{outer} 2", f"{read} 5", f"{pipeline} 1", "run (asyncio/runners.py:118) 2"]) == {
        "event loop": 0.2,
        "connection": 0.2,
        "pipeline itself": 0.1,
        "engine": 0.5,
    }


def test_idle_threads_are_excluded_from_the_profile():
    idle = "run (threading.py:982);_worker (concurrent/futures/thread.py:81) 9"
    busy = "run (threading.py:982);_worker (concurrent/futures/thread.py:83);hash (a.py:1) 2"
    sync = "_timed (strongroom_cluster/raft/log.py:529);FileJournal.sync (strongroom_cluster/journal.py:181) 4"
    assert steps.remove_idle_stacks([idle, busy, sync]) == [busy]
