"""`make promises` finds a PostgreSQL wherever one can be had, and CI does not pass without one."""

import os
from types import SimpleNamespace

import pytest
from compat import promises
from support.servers import debian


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
