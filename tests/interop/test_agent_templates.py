"""Our agent and `vault agent` render the same files from the same server, and fail with the same errors."""

import pytest
from support.samples.template_corpus import load_cases, write_secrets
from support.servers.conda import find_program
from support.servers.server import BINARY, running_dev
from support.suites.template_runs import assert_generated_match, assert_same_error, assert_same_files

pytestmark = pytest.mark.interop

CASES = [case for case in load_cases() if not case.name.startswith("openbao-")]  # the others follow OpenBao's agent


@pytest.fixture(scope="module")
def server():
    with running_dev() as server:
        write_secrets(server)
        yield server


@pytest.fixture(scope="module")
def vault():
    return find_program("vault", "vault")


def test_template_corpus_renders_the_same_files_as_vault_agent(server, vault):
    assert_same_files(BINARY, vault, server, [case for case in CASES if not case.error])


def test_generated_templates_render_the_same_files_as_vault_agent(server, vault):
    assert_generated_match(BINARY, vault, server, range(300), with_failures=False)


@pytest.mark.sweep
@pytest.mark.parametrize("case", [case for case in CASES if case.error], ids=lambda case: case.name)
def test_failing_template_has_the_same_error_and_exit_code_as_in_vault_agent(server, vault, case):
    assert_same_error(BINARY, vault, server, case)
