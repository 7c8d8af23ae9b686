"""Policies and tokens protect the mount of a Go plugin as they do on Vault. The node knows none of its fields."""

import json

import pytest
from hypothesis import assume, given, settings
from support.harness.clusters.plugin_server import running_plugin_server
from support.servers.go_plugins import build_plugin
from support.suites import parameter_oracle as oracle

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]

PATH = "engine/roles/x"
FIELDS = ["token_policies", "groups", "value", "unknown"]
"""The plugin declares the first two as lists, and the third as a string."""


@pytest.fixture(scope="module", params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def server(request, tmp_path_factory):
    with running_plugin_server(request.param, tmp_path_factory.mktemp(request.param)) as server:
        server.register("secret", "engine", build_plugin("secrets"))
        server.write("sys/mounts/engine", type="engine")
        yield server


@pytest.fixture(scope="module")
def is_allowed(server):
    """Return a function that returns whether the server lets a request's fields pass the constraints of a rule."""
    token = server.write("auth/token/create", policies=["p"]).body["auth"]["client_token"]

    def decide(constraints, **fields):
        server.write("sys/policies/acl/p", policy=f'path "{PATH}" {{ capabilities = ["update"]\n {constraints} }}')
        response = server.request("POST", PATH, token, **fields)
        assert response.status in {200, 400, 403}, response.errors
        return response.status != 403

    return decide


def format_constraint(constraint, name, patterns):
    return f"{constraint} = {{ {name} = {json.dumps(patterns)} }}"


@pytest.mark.parametrize("name", FIELDS)
@pytest.mark.parametrize("value", ["admin", ["admin"], ["dev", "admin"], "dev,admin", "dev, admin"], ids=str)
def test_denied_item_is_denied_in_every_form_of_a_list(is_allowed, name, value):
    constraint = format_constraint("denied_parameters", name, ["admin"])
    assert not is_allowed(constraint, **{name: value})
    assert is_allowed(constraint, **{name: "dev"})


def test_required_and_unlisted_parameters_are_checked(is_allowed):
    constraints = 'required_parameters = ["value"]\n allowed_parameters = { value = [], groups = [] }'
    requests = [{"value": "a"}, {"groups": "a"}, {"value": "a", "unknown": "a"}]
    assert [is_allowed(constraints, **fields) for fields in requests] == [True, False, False]


@pytest.mark.parametrize("name", FIELDS)
@settings(max_examples=150, deadline=None)
@given(oracle.TIDY_VALUES, oracle.CONSTRAINTS, oracle.TIDY_PATTERNS)
def test_constraint_gives_the_result_of_vault(server, is_allowed, name, value, constraint, patterns):
    expected = oracle.is_allowed_by_vault(value, constraint, patterns)
    if server.product == "strongroom" and name == "token_policies":
        expected = expected and not oracle.hides_unlisted_item(value, constraint, patterns)
    assert is_allowed(format_constraint(constraint, name, patterns), **{name: value}) == expected


@pytest.mark.parametrize("name", FIELDS)
@settings(max_examples=150, deadline=None)
@given(oracle.VALUES, oracle.PATTERNS)
def test_no_value_passes_a_denial_that_stops_it_in_vault(is_allowed, name, value, patterns):
    assume(not oracle.is_allowed_by_vault(value, "denied_parameters", patterns))
    assert not is_allowed(format_constraint("denied_parameters", name, patterns), **{name: value})


def test_caller_without_a_token_gets_403_if_the_plugin_cannot_start(server):
    server.register("secret", "modified", build_plugin("callbacks"))
    server.write("sys/mounts/modified", type="modified")
    (server.directory / "callbacks").unlink()
    (server.directory / "callbacks").write_text("modified")
    server.request("POST", "sys/plugins/reload/backend", plugin="modified")
    assert server.request("GET", "modified/results").status >= 404
    for token in ("", "invalid"):
        response = server.request("GET", "modified/results", token)
        assert (response.status, response.body) == (403, server.request("GET", "missing/results", token).body)
