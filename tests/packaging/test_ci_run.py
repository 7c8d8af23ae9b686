"""The stages and the summary of `.ci/run`, with a fake `make`."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from drills.__main__ import DRILLS, parse_options
from support.pytest_plugins.stages import ANY, GATE_STAGES, RULES, STAGES, SWEEP, TESTS

from build_release import require_release_run

pytestmark = pytest.mark.integration

RELEASE_OVERLOAD = ["drill ARGS=overload", "drill ARGS=overload-workers"]
SWEEP_OVERLOAD = ["drill ARGS=--storage postgresql overload", "drill ARGS=overload-pools"]
FAKE_MAKE = '#!/bin/sh\ntest "$1" != sim\n'
FLAKY_MAKE = r"""#!/bin/sh
test "$1" = stage || exit 0
cache=run/ci/interop-stage/v
mkdir -p $cache/cache $cache/process_tracker
echo '[]' > $cache/process_tracker/final_failures
case "$*" in
  *--last-failed*) failures=$BROKEN ;;
  *) failures="a.py::test_two a.py::test_one[x]" ;;
esac
{ echo '{'; for name in $failures; do printf '  "%s": true,\n' "$name"; done; echo '}'; } > $cache/cache/lastfailed
test -z "$failures"
"""
TRACKER_CONFTEST = """
from support.pytest_plugins.process_tracker import ProcessTracker

def pytest_configure(config):
    config.pluginmanager.register(ProcessTracker(config))
"""


def commit_all(directory):
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    for words in (["init"], ["add", "."], [*identity, "commit", "--message=test"]):
        subprocess.run(["git", *words], cwd=directory, capture_output=True, check=True)


def run_ci(directory, make, *stages, **variables):
    if not (directory / ".ci").exists():
        progress = shutil.ignore_patterns("results", "sweep")  # a run would continue where the real one stopped
        shutil.copytree(Path(__file__).parents[2] / ".ci", directory / ".ci", ignore=progress)
        (directory / "apt-get").symlink_to(shutil.which("true"))  # so that no stage installs a program
        (directory / ".gitignore").write_text("/make\n/run\n")
        commit_all(directory)
    (directory / "make").write_text(make)
    (directory / "make").chmod(0o755)
    environment = {"PATH": f"{directory}:{os.environ['PATH']}", **variables}
    command = [directory / ".ci" / "run", *stages]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, start_new_session=True)


@pytest.mark.parametrize(("broken", "verdict"), [("", "passed only on a rerun"), ("a.py::test_two", "failed")])
def test_summary_names_each_test_that_passed_only_on_a_rerun(tmp_path, broken, verdict):
    result = run_ci(tmp_path, FLAKY_MAKE, "interop", BROKEN=broken)
    lines = {line for line in result.stdout.partition("== summary\n")[2].splitlines() if "a.py" in line}
    assert lines == {"passed only on a rerun: a.py::test_one[x]", f"{verdict}: a.py::test_two"}
    assert result.returncode == bool(broken)
    assert result.stdout.endswith(" s: rerun-interop-stage\n" if broken else " s\n")


def test_module_that_fails_to_import_prevents_a_rerun(tmp_path):
    (tmp_path / "conftest.py").write_text(TRACKER_CONFTEST)
    (tmp_path / "test_broken.py").write_text("raise OSError")
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "--continue-on-collection-errors"]  # as with workers
    subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, check=False)
    assert "test_broken.py" in (tmp_path / ".pytest_cache/v/process_tracker/final_failures").read_text()


def test_violated_invariant_prevents_a_rerun(tmp_path):
    (tmp_path / "conftest.py").write_text(TRACKER_CONFTEST + "    config.option.quick = False")
    tests = (f"def test_{error}(): os.system('true'); raise {error}\n" for error in ("Violation", "TimeoutError"))
    (tmp_path / "test_a.py").write_text("import os\nfrom drills.history import Violation\n" + "".join(tests))
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=environment, capture_output=True, check=False)
    failures = (tmp_path / ".pytest_cache/v/process_tracker/final_failures").read_text()
    assert json.loads(failures) == ["test_a.py::test_Violation"]


def test_summary_has_the_duration_of_a_failed_stage_and_the_total_cpu_time(tmp_path):
    result = run_ci(tmp_path, FAKE_MAKE, "failover", "lint")
    assert result.returncode == 1
    assert re.sub(r"\d+", "N", result.stdout.partition("== summary\n")[2]).splitlines() == [
        "== failover took N s, with N s of user and N s of system CPU time",
        "== lint took N s, with N s of user and N s of system CPU time",
        "== total CPU time: N s",
        "",
        "== FAILED after N s: failover",
    ]


def test_last_lines_of_a_failed_stage_precede_the_summary(tmp_path):
    result = run_ci(tmp_path, '#!/bin/sh\ntest "$1" != instructions || ! echo over budget\n')
    assert result.stdout.partition("\n== summary\n")[0].splitlines()[-2] == "[instructions] over budget"


def test_check_selects_the_tests_of_the_unit_stage(tmp_path):
    output = run_ci(tmp_path, '#!/bin/sh\necho "$*"\n', "check").stdout
    assert re.findall(r"(?m)^lint\b|--stage=\w+", output) == ["lint", "--stage=unit"]


def test_stages_fail_if_their_lane_exits_before_they_complete(tmp_path):
    result = run_ci(tmp_path, '#!/bin/sh\ntest "$1" != instructions || rm run/ci/instructions.time\n')
    assert result.returncode == 1
    assert result.stdout.endswith(" s: instructions site\n")


def list_calls(directory, *arguments, script="true"):
    """Return the exit code, and the arguments of each call of `make` by a stage. `script` decides each call's result."""
    result = run_ci(directory, f'#!/bin/sh\necho "make $*"\n{script}\n', *arguments)
    return result.returncode, re.findall(r"(?m)^(?:\[\w+\] )?make (?!install$)(.*)", result.stdout)


@pytest.fixture(scope="module")
def make_calls(tmp_path_factory):
    """Return the calls of `make` by each command."""
    calls = {}
    for command in ("", "release", "sweep", "long"):
        code, calls[command] = list_calls(tmp_path_factory.mktemp("ci"), *command.split())
        assert code == 0
    return calls


def test_every_test_belongs_to_one_of_the_three_commands(make_calls):
    def list_stages(command, option=""):
        return sorted(re.findall(rf"--stage=(\w+){option}", "\n".join(make_calls[command])))

    long_stages = sorted(set(STAGES) - GATE_STAGES)
    assert (RULES[-1].matches, RULES[-1].paths) == (ANY, "")
    assert list_stages("") == sorted(GATE_STAGES)
    assert set(make_calls[""]) < set(make_calls["release"])
    release_stages = {rule.stage for rule in RULES if rule.matches is not SWEEP}
    assert list_stages("release", " --scope=release") == sorted(release_stages - GATE_STAGES)
    assert list_stages("sweep", " --scope=sweep") == list_stages("long") == long_stages
    assert not list_stages("long", " --scope")


def test_release_runs_the_tests_and_promises_that_the_gate_omits(make_calls):
    assert "promises GATE=1" in make_calls[""]
    assert "promises" in make_calls["release"]
    assert any("--stage=costly --scope=release" in call for call in make_calls["release"])


def test_every_other_command_of_a_long_stage_belongs_to_the_release_or_the_sweep(make_calls):
    calls = {*make_calls["release"], *make_calls["sweep"]}
    assert {call for call in make_calls["long"] if "--stage" not in call} <= calls


def test_release_continues_with_what_has_not_passed_on_the_same_commit(tmp_path, make_calls, capfd):
    assert list_calls(tmp_path, "release", script='case "$*" in *mysql*) exit 1 ;; esac')[0] == 1
    with pytest.raises(SystemExit, match=r"this commit: cluster\."):
        require_release_run(tmp_path)
    assert list_calls(tmp_path, "release") == (0, ["drill ARGS=--storage mysql kill-leader --times 2"])
    capfd.readouterr()
    require_release_run(tmp_path)
    assert "failed in this or an earlier run: drills" in capfd.readouterr().err
    assert "failed in this or an earlier run: drills" in run_ci(tmp_path, FAKE_MAKE, "release").stdout
    (tmp_path / "source").touch()
    assert list_calls(tmp_path, "release") == (2, [])
    commit_all(tmp_path)
    with pytest.raises(SystemExit, match="gate, cluster, integrations, hosts, overload"):
        require_release_run(tmp_path)
    assert sorted(list_calls(tmp_path, "release")[1]) == sorted(make_calls["release"])


def test_release_continues_in_a_clone_with_the_committed_results(tmp_path):
    origin, clone = tmp_path / "origin", tmp_path / "clone"
    origin.mkdir()
    assert list_calls(origin, "release", "hosts", "gate", "integrations", "cluster")[0] == 0
    commit_all(origin)
    subprocess.run(["git", "clone", origin, clone], capture_output=True, check=True)
    assert list_calls(clone, "release") == (0, RELEASE_OVERLOAD)
    require_release_run(clone)


def test_release_runs_only_the_named_groups_in_their_order(tmp_path, make_calls):
    code, calls = list_calls(tmp_path, "release", "overload", "gate")
    assert (code, calls[:2], sorted(calls[2:])) == (0, RELEASE_OVERLOAD, sorted(make_calls[""]))
    assert run_ci(tmp_path, FAKE_MAKE, "release", "gate").stdout.endswith("still needs: cluster integrations hosts\n")


@pytest.mark.parametrize("name", ["faults", "long", "gate cluster", "gate\nother", "", "overload"])
def test_release_rejects_an_unknown_or_repeated_group(tmp_path, name):
    assert list_calls(tmp_path, "release", "overload", name) == (2, [])


def test_release_replaces_the_committed_results_of_other_files(tmp_path):
    list_calls(tmp_path, "release", "overload")
    (tmp_path / ".ci/other").touch()
    commit_all(tmp_path)
    assert list_calls(tmp_path, "release", "overload") == (0, RELEASE_OVERLOAD)
    assert len(list((tmp_path / ".ci/results").iterdir())) == 1


def test_interrupted_release_continues_with_the_interrupted_stage(tmp_path):
    list_calls(tmp_path, "release", script='test "$2" != ARGS=overload || kill -KILL 0')
    assert list_calls(tmp_path, "release") == (0, RELEASE_OVERLOAD)


def test_results_are_discarded_if_the_checkout_changes_during_a_release(tmp_path):
    assert list_calls(tmp_path, "release", script='test "$1" != demo || touch source')[0] == 2
    (tmp_path / "source").unlink()
    assert "promises GATE=1" in list_calls(tmp_path, "release")[1]


@pytest.mark.parametrize(("broken", "missing"), [("", ""), ("a.py::test_two", "gate\n")])
def test_stage_with_a_failed_test_counts_for_a_release_only_after_its_reruns(tmp_path, broken, missing):
    make = FLAKY_MAKE.replace('test "$1" = stage', 'echo "$*" | grep -q stage=interop')
    for _ in range(2):
        run_ci(tmp_path, make, "release", BROKEN=broken)
        assert run_ci(tmp_path, make, "missing").stdout == missing


@pytest.mark.parametrize("target", ["full-packaged", "stage"])
def test_stage_with_two_reruns_counts_for_a_release_only_if_both_pass(tmp_path, target):
    selection = f'case "$*" in *run/ci/package-*) test "$1" = {target} || BROKEN= ;; *) exit 0 ;; esac'
    make = FLAKY_MAKE.replace('test "$1" = stage || exit 0', selection).replace("interop-stage", "package-$1")
    for _ in range(2):
        result = run_ci(tmp_path, make, "release", "hosts", BROKEN="a.py::test_two")
        assert result.stdout.endswith(f" s: rerun-package-{target}\n")


def test_sweep_starts_with_the_named_stage_and_begins_again_when_all_has_run(tmp_path, make_calls):
    assert list_calls(tmp_path, "sweep", "0") == (0, [])
    code, calls = list_calls(tmp_path, "sweep", "toolchains", script='test "$1" != full-newest')
    assert (code, calls[:2], len(calls)) == (1, ["full-newest", "full-pki"], len(make_calls["sweep"]))
    assert len(list_calls(tmp_path, "sweep")[1]) == len(calls)


def test_sweep_repeats_a_passed_stage_only_if_it_is_named(tmp_path):
    list_calls(tmp_path, "sweep", script='case "$*" in *overload*) kill -KILL 0 ;; esac')
    assert run_ci(tmp_path, FAKE_MAKE, "sweep", "0").stdout.endswith("continues with: overload\n")
    code, calls = list_calls(tmp_path, "sweep", "faults")
    assert (code, calls[1:]) == (0, SWEEP_OVERLOAD)
    assert "--stage=faults" in calls[0]


def test_sweep_continues_in_a_clone_and_its_progress_does_not_outdate_a_release(tmp_path):
    origin, clone = tmp_path / "origin", tmp_path / "clone"
    origin.mkdir()
    assert list_calls(origin, "release")[0] == 0
    list_calls(origin, "sweep", script='case "$*" in *overload*) kill -KILL 0 ;; esac')
    require_release_run(origin)
    commit_all(origin)
    subprocess.run(["git", "clone", origin, clone], capture_output=True, check=True)
    require_release_run(clone)
    assert list_calls(clone, "sweep") == (0, SWEEP_OVERLOAD)


def test_pass_on_an_edited_checkout_does_not_count_after_an_interruption(tmp_path):
    list_calls(tmp_path, "release", script="case $1 in promises) touch source ;; demo) kill -KILL 0 ;; esac")
    (tmp_path / "source").unlink()
    assert "promises GATE=1" in list_calls(tmp_path, "release")[1]


def test_terminated_run_terminates_its_lanes(tmp_path):
    script = 'test "$1" != lint || { kill $(ps -o sid= -p $$); sleep 30; }'
    assert not any("--stage=interop" in call for call in list_calls(tmp_path, script=script)[1])


def test_every_path_of_a_stage_exists():
    assert [name for rule in RULES for name in rule.paths.split() if not (TESTS / name).exists()] == []


def test_every_drill_belongs_to_a_stage_that_ci_runs(make_calls):
    calls = make_calls["release"] + make_calls["sweep"]
    arguments = [call.removeprefix("drill ARGS=").split() for call in calls if call.startswith("drill ")]
    assert {name for each in arguments for name in parse_options(each).drill} == set(DRILLS)


@pytest.mark.parametrize("arguments", ["--short overload", "--rest overload-pools", "--times -1", "--minutes 0"])
def test_drill_without_a_round_is_rejected(arguments, capsys):
    with pytest.raises(SystemExit):
        parse_options(arguments.split())
    assert "would inject no fault" in capsys.readouterr().err
