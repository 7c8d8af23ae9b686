"""What `make release` checks before it declares a release, and the checksums that it writes."""

import hashlib
import re

import pytest

import build_version
from build_release import PROJECT, find_obstacle
from packager.archives import write_checksums


@pytest.fixture
def project(tmp_path):
    (tmp_path / "tests/vectors/releases/1.0.0").mkdir(parents=True)
    (tmp_path / "changelog.d").mkdir()
    (tmp_path / "changelog.d/README.md").touch()
    (tmp_path / "CHANGELOG.md").write_text("## 1.1.10 (2027-01-02)\n\n## 1.0.0\n")
    return tmp_path


@pytest.mark.parametrize(
    ("version", "message"),
    [("v1.1.10", "not a version"), ("../1.1.10", "not a version"), ("1.0.0", "already"), ("1.1.1", "no section")],
)
def test_malformed_or_released_version_or_one_without_a_changelog_section_is_rejected(project, version, message):
    assert message in find_obstacle(project, version)


def test_release_needs_a_built_changelog(project):
    assert find_obstacle(project, "1.1.10") == ""
    (project / "changelog.d/feature.added.md").touch()
    assert "has fragments" in find_obstacle(project, "1.1.10")


def test_checksums_have_the_format_of_sha256sum(tmp_path):
    (tmp_path / "a.whl").write_bytes(b"wheel")
    write_checksums(tmp_path)
    write_checksums(tmp_path)  # must not list its own file
    assert (tmp_path / "SHA256SUMS").read_text() == f"{hashlib.sha256(b'wheel').hexdigest()}  a.whl\n"


def test_current_release_has_a_snapshot_for_the_upgrade_tests():
    assert (PROJECT / "tests/vectors/releases" / build_version.RELEASE / "state.snap").exists()


def test_each_release_has_a_short_summary_in_the_changelog():
    _, *sections = re.split(r"(?m)^## ", (PROJECT / "CHANGELOG.md").read_text())
    word_counts = {section.split()[0]: len(section.split()) for section in sections}
    assert word_counts.keys() >= {path.name for path in (PROJECT / "tests/vectors/releases").iterdir()}
    assert max(word_counts.values()) <= 500, word_counts
