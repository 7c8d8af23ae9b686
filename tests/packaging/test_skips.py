"""With `CI=true`, a test that cannot run fails."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.pytest_plugins.skips import is_skip_allowed

TESTS = Path(__file__).parents[1]
MODULES = {
    "calls": """
def test_missing(): pytest.skip("needs Go")
@pytest.mark.skipif(True, reason="needs Vim")
def test_marked(): pass
def test_other_case(): pytest.skip("not applicable: Vault has no hold")
@pytest.mark.xfail
def test_expected_failure(): assert False
""",
    "imports": 'pytest.importorskip("no_such_library")',
}


@pytest.mark.integration
def test_skips_of_tests_fixtures_and_modules_fail_in_ci(tmp_path):
    for name, text in MODULES.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{text}\n")
    command = [sys.executable, "-m", "pytest", "-p", "support.pytest_plugins.skips", "--continue-on-collection-errors"]
    environment = {**os.environ, "PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": "true"}
    output = subprocess.run(command, cwd=tmp_path, env=environment, text=True, capture_output=True, check=False).stdout
    assert re.search("1 failed, 1 skipped, 1 xfailed, 2 errors", output), output


@pytest.mark.parametrize(
    ("ci", "user_id", "reason", "is_allowed"),
    [
        ("", 0, "needs Go", True),
        ("true", 1000, "needs Go", False),
        ("true", 1000, "needs root and the program ip", True),
        ("true", 0, "needs root and the program ip", False),
    ],
)
def test_only_a_user_other_than_root_may_skip_what_needs_root_in_ci(monkeypatch, ci, user_id, reason, is_allowed):
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(os, "geteuid", lambda: user_id)
    assert is_skip_allowed(reason) is is_allowed
