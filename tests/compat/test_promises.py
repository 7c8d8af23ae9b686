"""`make promises` inspects the build once, and finds a PostgreSQL wherever one can be had."""

import os
from types import SimpleNamespace

import pytest
from compat import promises
from support.servers import debian
from support.servers.released import FIRST, RELEASE_COMMITS


def test_missing_postgresql_is_an_error_only_in_ci(monkeypatch):
    checker = SimpleNamespace(postgresql_programs=lambda: None)
    monkeypatch.setattr(debian, "fetch", lambda _name: "no apt-get")
    monkeypatch.delenv("CI", raising=False)
    promises.provide_postgresql(checker)
    monkeypatch.setenv("CI", "true")
    with pytest.raises(SystemExit, match="CI must check it: no apt-get"):
        promises.provide_postgresql(checker)


def test_unpacked_postgresql_package_is_used_if_none_is_installed(monkeypatch, tmp_path):
    programs = tmp_path / "usr/lib/postgresql/15/bin"
    programs.mkdir(parents=True)
    (programs / "psql").touch()
    checker = SimpleNamespace(postgresql_programs=lambda: None)
    monkeypatch.setattr(debian, "fetch", lambda _name: debian.Package(tmp_path, programs / "postgres"))
    monkeypatch.setattr(os, "environ", dict(os.environ))
    promises.provide_postgresql(checker)
    assert (checker.postgresql_programs(), checker.postgresql) == (programs, promises.run_unpacked_postgresql)


def test_only_the_changed_default_is_exempt():
    checker = SimpleNamespace(compare=lambda before, after, _where: before == after)
    promises.expect_changed_defaults(checker)
    recorded = {"role": {"not_after_bound": "permit", "other": "permit"}}
    assert checker.compare(recorded, {"role": {"not_after_bound": "max-ttl-limited", "other": "permit"}}, "")
    assert not checker.compare(recorded, recorded, "")


SURFACE_CHECKER = """
import pathlib, sys
print("surface", *sorted(pathlib.Path(word).parent.name for word in sys.argv if word.endswith(".json")))
sys.exit({status})
"""
STORED_CHECKER = """
def postgresql_programs(): return "installed"
def compare(before, after, where): return 0, 0
def check(_command, folders): print("stored", *(folder.name for folder in folders)); return {status}
"""
LATEST = [*RELEASE_COMMITS.values()][-1]
WITH_INTERFACES = sorted([RELEASE_COMMITS["0.6.0"], LATEST])
COMMITS = sorted([FIRST, *WITH_INTERFACES])


def run_promises(folder, monkeypatch, commits, *options, surface_status=0, stored_status=0):
    (folder / "surface.py").write_text(SURFACE_CHECKER.format(status=surface_status))
    (folder / "stored.py").write_text(STORED_CHECKER.format(status=stored_status))
    for commit in commits:
        (folder / commit).mkdir()
        (folder / commit / "answers.json").touch()
        if commit != FIRST:
            (folder / commit / "surface.json").touch()
    monkeypatch.setattr("sys.argv", ["promises.py", *options, str(folder)])
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    return promises.main()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("commits", "options", "compared", "opened"),
    [
        (COMMITS, [], [LATEST], COMMITS),
        (COMMITS, ["--latest-data"], [LATEST], [LATEST]),
        ([*COMMITS, "unknown"], ["--latest-data"], [*WITH_INTERFACES, "unknown"], [*COMMITS, "unknown"]),
    ],
)
def test_interfaces_of_the_latest_known_release_and_data_of_all_releases_are_checked(
    tmp_path, monkeypatch, capfd, commits, options, compared, opened
):
    assert run_promises(tmp_path, monkeypatch, commits, *options) == 0
    lines = [line.split() for line in capfd.readouterr().out.splitlines() if not line.startswith("--")]
    assert lines == [["surface", *compared], ["stored", *opened]]


@pytest.mark.integration
@pytest.mark.parametrize("checker", ["surface_status", "stored_status"])
def test_failure_of_either_checker_is_a_failure(tmp_path, monkeypatch, checker):
    assert run_promises(tmp_path, monkeypatch, COMMITS, **{checker: 1}) == 1
