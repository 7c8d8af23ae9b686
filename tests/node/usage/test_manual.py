"""The examples on the pages of the usage tools run as printed."""

import pytest
from support.harness.manual import PROJECT, read_steps, run_on_dev_server

PAGES = ("who-has-access", "try-policies", "test-policies", "heavy-callers", "growth", "stale-secrets")


@pytest.mark.integration
def test_the_examples_run_as_printed(tmp_path):
    pages = (PROJECT / "docs" / "operations" / f"{name}.md" for name in PAGES)
    run_on_dev_server([step for page in pages for step in read_steps(page)], tmp_path)
