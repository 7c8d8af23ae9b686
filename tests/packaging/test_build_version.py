"""Different builds have different versions, and a later commit has a higher one."""

import os
import subprocess

import pytest
from packaging.version import Version

import build_version
from build_version import RELEASE, compute_version

pytestmark = pytest.mark.integration


@pytest.fixture
def source(tmp_path):
    module = tmp_path / "node" / "strongroom_node" / "main.py"
    module.parent.mkdir(parents=True)
    module.write_text("first")
    return module


def commit(project, date):
    environment = {"PATH": os.environ["PATH"], "HOME": str(project), "GIT_COMMITTER_DATE": date}
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], [*identity, "commit", "-m", "change"]):
        subprocess.run(["git", *arguments], cwd=project, env=environment, check=True, capture_output=True)
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=project, text=True)[:8]


def test_a_later_commit_has_a_higher_version(tmp_path, source):
    first_commit = commit(tmp_path, "2027-01-02T04:04:05+01:00")
    first = compute_version(tmp_path)
    assert first == f"{RELEASE}.post20270102030405+g{first_commit}"
    source.write_text("second")
    commit(tmp_path, "2027-01-02T03:04:06Z")
    assert Version("0.2.20261227000000") < Version(RELEASE) < Version(first) < Version(compute_version(tmp_path))


def test_only_the_unmodified_release_source_has_the_release_version(tmp_path, source, monkeypatch):
    monkeypatch.setattr(build_version, "RELEASE_SOURCE_SHA256", build_version.hash_source(tmp_path))
    assert compute_version(tmp_path) == RELEASE
    commit(tmp_path, "2027-01-02T03:04:05Z")
    assert compute_version(tmp_path) == RELEASE
    source.write_text("second")
    assert Version(compute_version(tmp_path)) > Version(RELEASE)


def test_changed_requirements_change_the_version(tmp_path, source):
    first = compute_version(tmp_path)
    (tmp_path / "pyproject.toml").write_text("dependencies = []")
    assert compute_version(tmp_path) != first


def test_modified_source_has_its_own_version(tmp_path, source):
    commit(tmp_path, "2027-01-02T03:04:05Z")
    versions = {compute_version(tmp_path)}
    for text in ("second", "third"):
        source.write_text(text)
        versions.add(compute_version(tmp_path))
    assert len(versions) == 3


def test_source_without_a_repository_is_versioned_by_its_content(tmp_path, source):
    first = compute_version(tmp_path)
    source.with_suffix(".pyc").write_bytes(b"compiled")
    assert compute_version(tmp_path) == first
    source.write_text("second")
    assert Version(compute_version(tmp_path)) != Version(first)
