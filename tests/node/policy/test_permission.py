"""Merged rules of one path: their constraints, and a compile time that is linear so that no author can block a CPU."""

import time

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.request import Operation


def build_required_parameters(number):
    names = ",".join(f'"{index:x}"' for index in range(number))
    return f'path "a" {{ required_parameters = [{names}] }}\n' * 2


def build_allowed_values(number):
    listed = "".join(f'a = ["{index:x}"]\n' for index in range(number))
    return f'path "a" {{ allowed_parameters = {{ {listed} }} }}'


def build_repeated_rules(number):
    return "".join(f'path "a" {{ denied_parameters = {{ a = ["{index:x}"] }} }}\n' for index in range(number))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("build", "number"), [(build_required_parameters, 4000), (build_allowed_values, 6000), (build_repeated_rules, 3500)]
)
@pytest.mark.usefixtures("without_gc")
def test_compile_cost_is_linear_in_the_number_of_parameters(build, number):
    """Needs a clock: copying or searching a sequence for each parameter adds no function calls."""

    def measure_seconds(count):
        text, costs = build(count), []
        for _ in range(3):
            start = time.thread_time()
            compile_policies([parse_policy("p", text)])
            costs.append(time.thread_time() - start)
        return min(costs)

    assert measure_seconds(4 * number) < 8 * measure_seconds(number)


def compile_rules(*bodies):
    """Compile one policy for each body of a rule for the path `a`."""
    return compile_policies([parse_policy(f"p{n}", f'path "a" {{ {body} }}') for n, body in enumerate(bodies)])


@pytest.mark.parametrize("operation", ["read", "header", "create", "update", "patch"])
@pytest.mark.parametrize(
    "constraint", ["allowed_parameters = { x = [] }", "denied_parameters = { y = [] }", 'required_parameters = ["x"]']
)
def test_parameter_constraints_still_apply_after_an_allowed_request(operation, constraint):
    acl = compile_rules(f'capabilities = ["read", "create", "update", "patch"] {constraint}', 'capabilities = ["read"]')
    assert [acl.check(Operation(operation), "a", {name: 1}).allowed for name in "xyx"] == [True, False, True]


@pytest.mark.parametrize("operation", ["list", "scan"])
@pytest.mark.parametrize("limits", [(2, 5), (5, 2), (2, 0), (0, 2)])
def test_lowest_pagination_limit_applies(operation, limits):
    acl = compile_rules(*(f'capabilities = ["list", "scan"] pagination_limit = {limit}' for limit in limits))
    assert [acl.check(Operation(operation), "a", {"limit": limit}).allowed for limit in (2, 3)] == [True, False]
    assert acl.check(Operation(operation), "a").page_limit == 2


def test_list_without_a_required_limit_is_denied():
    acl = compile_rules('capabilities = ["list"] pagination_limit = 2 required_parameters = ["x", "Limit"]')
    assert [acl.check(Operation.LIST, "a", data).allowed for data in ({"limit": 1}, {})] == [True, False]


@pytest.mark.parametrize("operation", ["list", "delete"])
def test_min_wrapping_ttl_applies_to_operations_without_parameters(operation):
    acl = compile_rules('capabilities = ["list", "delete"] min_wrapping_ttl = 10', 'capabilities = ["read"]')
    assert [acl.check(Operation(operation), "a", {}, ttl, ttl > 0).allowed for ttl in (10, 9, 0)] == [
        True,
        False,
        False,
    ]
