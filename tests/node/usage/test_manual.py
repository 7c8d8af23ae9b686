"""The examples on the pages about policies and their tools run as printed."""

import pytest
from support.harness.manual import PROJECT, read_steps, run_on_dev_server

PAGES = ("operations/access-tools.md", "operations/usage-tools.md", "policies.md")


@pytest.mark.integration
def test_usage_manual_examples_run_as_printed(tmp_path):
    pages = (PROJECT / "docs" / name for name in PAGES)
    run_on_dev_server([step for page in pages for step in read_steps(page)], tmp_path)
