"""Parameter constraints give Vault's result, and the model in `parameter_oracle` is Vault's behavior."""

import json
from contextlib import closing, contextmanager
from dataclasses import replace

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.servers.conda import find_program
from support.servers.server import BINARY, create_offline_environment, running_dev
from support.suites import parameter_oracle as oracle
from support.suites.differential.peer import Peer

pytestmark = pytest.mark.interop

UNDECLARED = ("cubbyhole/x", "names")
UNDECLARED_POLICIES = ("cubbyhole/x", "token_policies")
DECLARED_LIST = ("auth/token/roles/x", "allowed_entity_aliases")
DECLARED_TEXT = ("auth/token/roles/x", "path_suffix")


@contextmanager
def running_decider(binary):
    """Yield a function that returns whether a server lets one parameter pass one constraint."""
    with (
        create_offline_environment() as environment,
        running_dev(environment, binary) as server,
        closing(Peer(server)) as root,
    ):
        token = root.fetch("POST", "auth/token/create", {"policies": ["p"]})[1]["auth"]["client_token"]
        with closing(Peer(replace(server, token=token))) as caller:

            def is_allowed(target, value, constraint, patterns):
                path, name = target
                rule = f'capabilities = ["create", "update"]\n {constraint} = {{ {name} = {json.dumps(patterns)} }}'
                assert root.fetch("PUT", "sys/policies/acl/p", {"policy": f'path "{path}" {{ {rule} }}'})[0] == 204
                status = caller.fetch("POST", path, {name: value})[0]
                assert status
                return status != 403

            yield is_allowed


@pytest.fixture(scope="module")
def vault():
    with running_decider(find_program("vault", "vault")) as is_allowed:
        yield is_allowed


@pytest.fixture(scope="module")
def strongroom():
    with running_decider(BINARY) as is_allowed:
        yield is_allowed


@pytest.mark.sweep
@pytest.mark.parametrize("target", [UNDECLARED, UNDECLARED_POLICIES, DECLARED_LIST, DECLARED_TEXT], ids=str)
@settings(max_examples=300, deadline=None)
@given(oracle.VALUES, oracle.CONSTRAINTS, oracle.PATTERNS)
@example("Admin", "denied_parameters", ["admin"])
@example("dev,admin", "allowed_parameters", ["dev*"])
@example([], "allowed_parameters", ["dev"])
@example(1, "denied_parameters", [1])
def test_model_gives_the_result_of_vault(vault, target, value, constraint, patterns):
    if target in (DECLARED_LIST, DECLARED_TEXT):  # Vault rejects a value of the wrong type before it checks policies
        items = value if target == DECLARED_LIST and isinstance(value, list) else [value]
        if any(isinstance(item, list | dict) for item in items):
            return
    assert oracle.is_allowed_by_vault(value, constraint, patterns) == vault(target, value, constraint, patterns)


@pytest.mark.parametrize("target", [UNDECLARED, UNDECLARED_POLICIES, DECLARED_LIST, DECLARED_TEXT], ids=str)
@settings(max_examples=50, deadline=None)
@given(st.data(), oracle.CONSTRAINTS, oracle.TIDY_PATTERNS)
def test_constraint_gives_the_result_of_vault(vault, strongroom, target, data, constraint, patterns):
    value = data.draw(oracle.TIDY_TEXTS if target == DECLARED_TEXT else oracle.TIDY_VALUES)
    expected = vault(target, value, constraint, patterns)
    if target in (UNDECLARED_POLICIES, DECLARED_LIST) and oracle.hides_unlisted_item(value, constraint, patterns):
        expected = False
    assert strongroom(target, value, constraint, patterns) == expected
