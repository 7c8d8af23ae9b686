"""Every field has a size limit that is checked before the value is parsed."""

import pytest
from support.harness.catalog import PLACEHOLDER, list_paths, mount_everything
from support.harness.node import running_node

from strongroom_node.policy.parameters import find_violation
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import KeyValue, Map, StringList, Text, coerce_fields
from strongroom_node.sdk.request import Operation

OPERATIONS = (Operation.UPDATE, Operation.PATCH, Operation.READ, Operation.LIST, Operation.DELETE)


@pytest.mark.integration
async def test_every_declared_field_rejects_an_oversized_value_and_names_its_limit():
    strings, lists, checked = {}, {}, set()
    async with running_node() as node:
        await mount_everything(node)
        wrapping = await node.request("update", "sys/wrapping/wrap", wrap=60, key="value")
        for url, path in list_paths(node):
            operation = next((operation for operation in OPERATIONS if operation in path.handlers), None)
            for name, field in path.fields.items():
                if name in path.captures or (url.startswith("sys/wrapping/") and name == "token"):
                    continue  # the first comes from the URL; the second is looked up as a token, and is invalid
                string = strings.get(field.max_length) or strings.setdefault(
                    field.max_length, "a" * (field.max_length + 1)
                )
                items = lists.get(field.max_items) or lists.setdefault(field.max_items, ["a"] * (field.max_items + 1))
                cases = [(string, f"{field.max_length} characters"), (items, f"{field.max_items} items")]
                for value, limit in cases:
                    data = {"token": wrapping.wrap_info.token} if url.startswith("sys/wrapping/") else {}
                    error = await node.expect_error(operation, url, "root", {**data, name: value})
                    assert type(error) is BadRequest, (url, name, error)
                    assert f'field "{name}": value exceeds the limit of {limit}' in error.messages[0], url
                checked.add((url.replace(PLACEHOLDER, "x"), name))
    assert {("pki/issue/x", "alt_names"), ("rabbitmq/roles/x", "vhosts"), ("aws/roles/x", "policy_document")} < checked


@pytest.mark.parametrize(
    ("field", "largest", "oversized", "limit"),
    [
        (Text(max_length=3), "äöü", "abcd", "3 characters"),
        (StringList(max_items=2), "a,b", "a,b,c", "2 items"),
        (StringList(max_length=9), ["a", "b"], ["a", "bc"], "9 bytes"),
        (KeyValue(max_items=2), "a=1,b=2", "a=1,b=2,c=3", "2 items"),
        (Map(max_items=1), '{"a":1}', '{"a":1,"b":2}', "1 items"),
        (Map(max_length=13), {"a": {"b": 1}}, {"a": {"b": 10}}, "13 bytes"),
    ],
)
def test_value_at_the_field_limit_is_accepted_and_a_larger_one_is_rejected(field, largest, oversized, limit):
    assert coerce_fields({"f": field}, {"f": largest})["f"]
    with pytest.raises(BadRequest, match=f"limit of {limit}"):
        coerce_fields({"f": field}, {"f": oversized})


def test_acl_parameter_check_rejects_an_oversized_value_without_parsing_it():
    parsed = []

    class Recording(StringList):
        def coerce(self, value):
            parsed.append(value)
            return super().coerce(value)

    assert find_violation({"f": "a,a,a"}, {"f": ("a",)}, {}, (), {"f": Recording(max_items=2)})
    assert "a,a,a" not in parsed
