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
from support.pytest_plugins.stages import ANY, RULES, STAGES, TESTS

pytestmark = pytest.mark.integration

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


def run_ci(directory, make, *stages, **variables):
    shutil.copytree(Path(__file__).parents[2] / ".ci", directory / ".ci")
    (directory / "make").write_text(make)
    (directory / "make").chmod(0o755)
    (directory / "apt-get").symlink_to(shutil.which("true"))  # so that no stage installs a program
    environment = {"PATH": f"{directory}:{os.environ['PATH']}", **variables}
    command = [directory / ".ci" / "run", *stages]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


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
    (tmp_path / "conftest.py").write_text(
        TRACKER_CONFTEST + "    config.option.quick = config.option.in_process = False"
    )
    tests = (f"def test_{error}(): os.system('true'); raise {error}\n" for error in ("Violation", "TimeoutError"))
    (tmp_path / "test_a.py").write_text("import os\nfrom drills.history import Violation\n" + "".join(tests))
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=environment, capture_output=True, check=False)
    failures = (tmp_path / ".pytest_cache/v/process_tracker/final_failures").read_text()
    assert json.loads(failures) == ["test_a.py::test_Violation"]


def test_summary_has_the_duration_of_a_failed_stage_and_the_total_cpu_time(tmp_path):
    result = run_ci(tmp_path, FAKE_MAKE, "sim", "lint")
    assert result.returncode == 1
    assert re.sub(r"\d+", "N", result.stdout.partition("== summary\n")[2]).splitlines() == [
        "== sim took N s, with N s of user and N s of system CPU time",
        "== lint took N s, with N s of user and N s of system CPU time",
        "== total CPU time: N s",
        "",
        "== FAILED after N s: sim",
    ]


def test_check_selects_the_tests_of_the_unit_stage(tmp_path):
    output = run_ci(tmp_path, '#!/bin/sh\necho "$*"\n', "check").stdout
    assert re.findall(r"(?m)^lint\b|--stage=\w+", output) == ["lint", "--stage=unit"]


def test_stages_fail_if_their_lane_exits_before_they_complete(tmp_path):
    result = run_ci(tmp_path, '#!/bin/sh\ntest "$1" != instructions || rm run/ci/instructions.time\n')
    assert result.returncode == 1
    assert result.stdout.endswith(" s: instructions site\n")


@pytest.fixture(scope="module")
def make_calls(tmp_path_factory):
    """Return the arguments of each call of `make` by the gate and the long stages."""
    calls = tmp_path_factory.mktemp("calls") / "make"
    for stages in ((), ("long",)):
        directory = tmp_path_factory.mktemp("ci")
        assert run_ci(directory, f'#!/bin/sh\necho "$*" >> {calls}\n', *stages).returncode == 0
    return calls.read_text().splitlines()


def test_every_test_belongs_to_a_stage_that_ci_runs(make_calls):
    assert (RULES[-1].matches, RULES[-1].paths) == (ANY, "")
    assert sorted(re.findall(r"--stage=(\w+)", " ".join(make_calls))) == sorted(STAGES)


def test_every_path_of_a_stage_exists():
    assert [name for rule in RULES for name in rule.paths.split() if not (TESTS / name).exists()] == []


def test_every_drill_belongs_to_a_stage_that_ci_runs(make_calls):
    arguments = [call.removeprefix("drill ARGS=").split() for call in make_calls if call.startswith("drill ")]
    assert {name for each in arguments for name in parse_options(each).drill} == set(DRILLS)


@pytest.mark.parametrize("arguments", ["--short overload", "--rest overload-pools", "--times -1", "--minutes 0"])
def test_drill_without_a_round_is_rejected(arguments, capsys):
    with pytest.raises(SystemExit):
        parse_options(arguments.split())
    assert "would inject no fault" in capsys.readouterr().err
