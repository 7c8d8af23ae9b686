"""Compiling rules for one path takes linear time, so that a policy author cannot block a CPU for minutes."""

import time

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy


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
def test_compile_cost_is_linear_in_the_number_of_parameters(build, number):
    def measure_seconds(count):
        text, costs = build(count), []
        for _ in range(3):
            start = time.thread_time()
            compile_policies([parse_policy("p", text)])
            costs.append(time.thread_time() - start)
        return min(costs)

    assert measure_seconds(4 * number) < 8 * measure_seconds(number)
