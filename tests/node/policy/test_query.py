"""Decisions on a routed request with unknown parameters or with equivalent requests."""

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.query import Query, decide
from strongroom_node.sdk.request import Operation


def compile_rule(capability, constraint=""):
    return compile_policies([parse_policy("p", f'path "x/*" {{ capabilities = ["{capability}"]\n {constraint} }}')])


@pytest.mark.parametrize(
    ("operation", "constraint", "is_allowed"),
    [
        (Operation.UPDATE, "", True),
        (Operation.UPDATE, 'denied_parameters = { "ttl" = [] }', False),
        (Operation.DELETE, 'denied_parameters = { "ttl" = [] }', True),
        (Operation.LIST, "pagination_limit = 5", True),
    ],
)
def test_unknown_parameters_are_denied_only_if_a_constraint_could_reject_them(operation, constraint, is_allowed):
    query = Query((operation,), "x/a/", has_unknown_parameters=True)
    assert decide(compile_rule(operation.value, constraint), query, operation).allowed is is_allowed


def test_rule_that_covers_a_request_and_its_equivalent_is_no_exception_to_itself():
    query = Query((Operation.UPDATE,), "x/a", equivalents=(Query((Operation.READ,), "x/b"),))
    assert decide(compile_rule("update"), query, Operation.UPDATE).allowed
