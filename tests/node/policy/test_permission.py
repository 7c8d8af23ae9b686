"""What rules of one path cost together: whoever may write a policy must not hold a processor for minutes."""

import time

import pytest

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy


def required(number):
    names = ",".join(f'"{each:x}"' for each in range(number))
    return f'path "a" {{ required_parameters = [{names}] }}\n' * 2


def values(number):
    listed = "".join(f'a = ["{each:x}"]\n' for each in range(number))
    return f'path "a" {{ allowed_parameters = {{ {listed} }} }}'


def rules(number):
    return "".join(f'path "a" {{ denied_parameters = {{ a = ["{each:x}"] }} }}\n' for each in range(number))


@pytest.mark.integration
@pytest.mark.parametrize(("write", "number"), [(required, 4000), (values, 6000), (rules, 3500)])
def test_four_times_as_many_parameters_cost_about_four_times_as_much(write, number):
    def seconds(count):
        text, costs = write(count), []
        for _ in range(3):
            began = time.thread_time()
            compile_policies([parse_policy("p", text)])
            costs.append(time.thread_time() - began)
        return min(costs)

    assert seconds(4 * number) < 8 * seconds(number)
