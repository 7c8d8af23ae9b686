"""What `make release` checks before it declares a release, and the checksums that it writes."""

import hashlib
import re
import shutil
import subprocess
import sys

import pytest

import build_version
from build_release import PROJECT, find_obstacle
from packager.archives import write_checksums


@pytest.fixture
def project(tmp_path):
    (tmp_path / "tests/vectors/releases/1.0.0").mkdir(parents=True)
    (tmp_path / "changelog.d").mkdir()
    (tmp_path / "changelog.d/README.md").touch()
    shutil.copy(PROJECT / "changelog.d/template.md", tmp_path / "changelog.d")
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
    (project / "CHANGELOG.md").write_text("## 1.1.10 (unreleased)\n")
    assert "calls it unreleased" in find_obstacle(project, "1.1.10")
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


def test_each_upgrade_note_says_who_is_affected_and_few_affect_everyone():
    notes = {path.name: path.read_text() for path in (PROJECT / "changelog.d").glob("*.upgrade.md")}
    malformed = [name for name, text in notes.items() if not re.fullmatch(r"### (Everyone|If .+)\n(\n[^#].*\n)+", text)]
    assert not malformed, "start each with one heading, as changelog.d/README.md shows"
    assert sum(text.startswith("### Everyone") for text in notes.values()) <= 5


@pytest.mark.integration
def test_release_notes_start_with_the_steps_for_everyone_and_group_the_others(project):
    fragments = {
        "a.upgrade": "### If you use Helm\n\nAdd a value.\n\nThen restart.",
        "b.upgrade": "### Everyone\n\nSave a snapshot.",
        "c.upgrade": "### If you use Helm\n\nSet a tag.",
        "d.fixed": "A fix.",
    }
    for name, text in fragments.items():
        (project / f"changelog.d/{name}.md").write_text(text)
    arguments = ["build", "--draft", "--version=2.0.0", f"--config={PROJECT}/pyproject.toml", f"--dir={project}"]
    notes = subprocess.check_output([sys.executable, "-m", "towncrier", *arguments], text=True)
    assert notes.strip() == (
        "# Strongroom 2.0.0\n\n## Upgrade notes\n\n### Everyone\n\n- Save a snapshot.\n\n"
        "### If you use Helm\n\n- Add a value.\n\n  Then restart.\n- Set a tag.\n\n## Fixes\n\n- A fix."
    )
