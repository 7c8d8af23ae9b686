"""`deploy-files` writes the files of `deploy/` and overwrites nothing."""

import os
import re

from support.harness.manual import PROJECT


def read_tree(root):
    """Read the files that are copied unchanged."""
    files = (
        path
        for path in root.rglob("*")
        if path.is_file() and path.suffix != ".md" and "docs" not in path.relative_to(root).parts
    )
    return {path.relative_to(root): (path.read_bytes(), os.access(path, os.X_OK)) for path in files}


def test_files_are_written_to_the_deploy_directory_by_default(strongroom, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert strongroom("deploy-files").code == 0
    assert read_tree(tmp_path / "deploy") == read_tree(PROJECT / "deploy")


def test_runbooks_and_the_manual_link_only_to_files_that_were_written(strongroom, tmp_path):
    assert strongroom("deploy-files", str(tmp_path)).code == 0
    assert "](../docs/operations/" in (tmp_path / "runbooks/README.md").read_text()
    assert {path.name for path in (tmp_path / "runbooks").iterdir()} == set(os.listdir(PROJECT / "deploy/runbooks"))
    targets = {
        (page.parent / link).resolve()
        for page in tmp_path.rglob("*.md")
        for link in re.findall(r"\]\(([^)#:\s]+)[)#]", page.read_text())
    }
    assert not [target for target in targets if not (target.exists() and target.is_relative_to(tmp_path))]


def test_non_empty_target_directory_is_rejected_and_left_unchanged(strongroom, tmp_path):
    (tmp_path / "README.md").write_text("edited")
    outcome = strongroom("deploy-files", str(tmp_path))
    assert (outcome.code, "is not empty" in outcome.err) == (1, True)
    assert [(path.name, path.read_text()) for path in tmp_path.iterdir()] == [("README.md", "edited")]


def test_file_in_place_of_the_directory_is_reported(strongroom, tmp_path):
    (tmp_path / "file").touch()
    outcome = strongroom("deploy-files", str(tmp_path / "file"))
    assert (outcome.code, "Not a directory" in outcome.err) == (1, True)
