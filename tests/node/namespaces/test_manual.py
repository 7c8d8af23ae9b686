import pytest
from support.harness.manual import PROJECT, read_steps, run_on_dev_server


@pytest.mark.integration
def test_examples_in_the_namespaces_reference_page_run_successfully(tmp_path):
    run_on_dev_server(read_steps(PROJECT / "docs/reference/namespaces.md"), tmp_path)
