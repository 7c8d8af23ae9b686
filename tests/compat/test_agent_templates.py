"""Our agent and `bao agent` render the same files from the same server, and fail with the same errors."""

import pytest
from support.samples.template_corpus import load_cases, write_secrets
from support.servers.server import BINARY, running_dev
from support.suites.template_runs import BAO, assert_generated_match, assert_same_error, assert_same_files

pytestmark = pytest.mark.integration

CASES = [case for case in load_cases() if not case.name.startswith("vault-")]  # the others need a newer Sprig
FAILING = [case for case in CASES if case.error]
SAMPLE = {"openbao-consul-function", "invalid-strict-keys", "parse-int-of-secret"}


@pytest.fixture(scope="module")
def server():
    with running_dev() as server:
        write_secrets(server)
        yield server


def test_template_corpus_renders_the_same_files_as_openbao(server):
    assert_same_files(BINARY, BAO, server, [case for case in CASES if not case.error])


@pytest.mark.parametrize(
    "case",
    [pytest.param(case, id=case.name, marks=() if case.name in SAMPLE else pytest.mark.slow) for case in FAILING],
)
def test_failing_template_has_the_same_error_and_exit_code_as_in_openbao(server, case):
    assert_same_error(BINARY, BAO, server, case)


def test_generated_templates_render_the_same_files_as_openbao(server):
    assert_generated_match(BINARY, BAO, server, range(300), with_failures=False)


@pytest.mark.slow
def test_generated_templates_that_may_fail_give_the_same_files_and_errors_as_openbao(server):
    assert_generated_match(BINARY, BAO, server, range(300, 500), with_failures=True)
