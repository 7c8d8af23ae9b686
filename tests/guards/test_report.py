"""`make guards`, run on a small project."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(not (shutil.which("unshare") and shutil.which("ip")), reason="needs `unshare` and `ip`"),
]

IDENTITY = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
MODULE = Path("node/strongroom_node/door.py")
TEST_FILE = Path("tests/node/test_door.py")
SOURCE = """\
def check_key(key):
    if key != "right":
        raise PermissionError

def enter(key, age):
    check_key(key)
    if age < 0 or age > 200:
        raise ValueError
    if age < 18:
        raise ValueError

def is_open(hour):
    return hour >= 9 and hour < 17
"""
TESTS = """\
import socket, subprocess
import pytest
from strongroom_node.door import enter, is_open

def test_wrong_key():
    with pytest.raises(PermissionError):
        enter("wrong", 30)

def test_negative_age():
    with pytest.raises(ValueError):
        enter("right", -1)

def test_hours():
    assert [is_open(8), is_open(9)] == [False, True]

def test_with_process():
    subprocess.run(["true"])
    assert not is_open(17)

def test_broken():
    enter("right", 201)

def test_confinement():
    assert [name for _, name in socket.if_nameindex()] == ["lo"]
    with pytest.raises(PermissionError):
        open(__file__ + ".written", "w")
    with socket.socket(socket.AF_UNIX) as client, pytest.raises(PermissionError):
        client.connect(__file__ + ".socket")
"""
TEST_OF_MINOR = """
def test_minor():
    with pytest.raises(ValueError):
        enter("right", 17)
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for path, text in {MODULE: SOURCE, MODULE.with_name("__init__.py"): "", TEST_FILE: TESTS + TEST_OF_MINOR}.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    for arguments in (["init", "--initial-branch=main"], ["add", "."], [*IDENTITY, "commit", "--message=start"]):
        subprocess.run(["git", *arguments], check=True, capture_output=True)


def report_guards(*arguments):
    paths = f"{Path('node').absolute()}:{Path(__file__).parents[1]}"
    environment = {**os.environ, "PYTHONPATH": paths, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "guards", *arguments, "--", "-p", "pytest_timeout"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip().splitlines()


def test_area_report_lists_the_guards_that_no_passing_in_process_test_needs(project):
    assert report_guards("--area", "door.py") == [
        f"{MODULE}:7: survives 1 of 1 test(s): if age < 0",
        f"{MODULE}:7: never rejects: if age > 200",
        f"{MODULE}:13: never rejects: and hour < 17",
        f"ignored, because it fails with all guards: {TEST_FILE}::test_broken",
        (
            "7 guards: 4 tested, 1 survive when disabled, 0 undecided, 2 never reject. "
            "Ran 5 tests; skipped 1, such as those that start a process."
        ),
    ]


def test_guard_is_reported_after_its_only_test_was_removed(project):
    TEST_FILE.write_text(TESTS)
    assert f"{MODULE}:9: never rejects: if age < 18" in report_guards()


def test_removed_test_also_selects_the_sibling_modules_without_own_tests(project):
    sibling = MODULE.with_name("lock.py")
    sibling.write_text(SOURCE)
    subprocess.run(["git", "add", "."], check=True)
    subprocess.run(["git", *IDENTITY, "commit", "--message=lock"], check=True, capture_output=True)
    TEST_FILE.write_text(TESTS)
    assert f"{sibling}:9: never rejects: if age < 18" in report_guards()


def test_only_changed_lines_are_tried_by_default(project):
    MODULE.write_text(SOURCE.replace("age < 18", "age <= 17"))
    assert report_guards()[-1].startswith("1 guards: 1 tested,")


def report_age_guard(tests):
    """Return the report on the guard against minors, with only the given tests."""
    TEST_FILE.write_text(f"import os, pytest, signal\nfrom strongroom_node.door import enter\n{tests}")
    return [line for line in report_guards("--area", "door.py") if line.endswith("if age < 18")]


def test_guard_is_tested_if_only_the_most_expensive_of_many_tests_needs_it(project):
    indifferent = "def test_{}():\n try: enter('right', 17)\n except ValueError: pass\n"
    expensive = f"{TEST_OF_MINOR}    sum(range(3_000_000))\n"
    assert report_age_guard("".join(map(indifferent.format, range(12))) + expensive) == []


@pytest.mark.parametrize(
    ("statement", "verdict"),
    [
        ("signal.raise_signal(signal.SIGALRM)", f"undecided, because {TEST_FILE}::test_unreliable times out"),
        ("pytest.fail('the machine is busy')", "survives 0 of 1 test(s)"),
        ("os._exit(1)", "survives 0 of 1 test(s)"),
    ],
)
def test_timeout_or_unrelated_failure_does_not_count_as_a_test_of_the_guard(project, statement, verdict):
    tests = f"""
def test_unreliable():
    if os.path.exists("has-run"):
        {statement}
    open("has-run", "w").close()
    with pytest.raises(ValueError):
        enter("right", 17)
"""
    assert report_age_guard(tests) == [f"{MODULE}:9: {verdict}: if age < 18"]


@pytest.mark.parametrize("is_recurring", [True, False])
def test_timeout_counts_only_if_it_recurs_without_the_guard(project, is_recurring):
    tests = f"""
def test_waiting():
    try:
        enter("right", 17)
    except ValueError:
        return
    if {is_recurring} or not os.path.exists("has-run"):
        open("has-run", "w").close()
        signal.raise_signal(signal.SIGALRM)
"""
    assert bool(report_age_guard(tests)) is not is_recurring


def test_process_in_the_background_skips_its_test(project):
    TEST_FILE.write_text(f"""
import subprocess, threading, pytest
from strongroom_node.door import enter

def test_background():
    has_run = threading.Event()
    threading.Thread(target=lambda: (subprocess.run(["true"]), has_run.set())).start()
    assert has_run.wait(5)
{TEST_OF_MINOR}""")
    assert report_guards("--area", "door.py")[-1].endswith(
        "Ran 1 tests; skipped 1, such as those that start a process."
    )
