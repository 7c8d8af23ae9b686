"""The `token_*` parameters."""

import msgspec
import pytest

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token_fields import (
    DEPRECATED_TOKEN_FIELDS,
    TOKEN_FIELDS,
    TokenParams,
    parse_token_params,
    sanitize_policies,
)


def parse(before=None, **data):
    request = Request(
        Operation.UPDATE, "x", data=data, fields=coerce_fields(TOKEN_FIELDS | DEPRECATED_TOKEN_FIELDS, data)
    )
    return parse_token_params(request, before)


def test_token_fields_match_the_stored_struct():
    stored = {name.removeprefix("token_").replace("alias_", "alias_custom_") for name in TOKEN_FIELDS}
    assert stored == set(TokenParams.__struct_fields__) - {"replaced", "policies_as_given"}
    assert set(TokenParams().describe()) == set(TOKEN_FIELDS)


def test_update_keeps_omitted_token_fields():
    first = parse(token_ttl="1h", token_policies="B, a,b", token_type="batch")
    assert (first.ttl, first.policies, first.type) == (3600, ("a", "b"), "batch")
    second = parse(first, token_ttl=0, token_type="")
    assert (second.ttl, second.policies, second.type) == (0, ("a", "b"), "default")
    assert parse(second) == second


def test_deprecated_field_is_returned_until_its_replacement_is_written():
    first = parse(policies="B", ttl="1m", period=5, num_uses=2, bound_cidrs="::1")
    data = first.describe()
    assert (data["policies"], data["token_policies"], data["ttl"], data["token_ttl"]) == (["B"], ["B"], 60, 60)
    assert "max_ttl" not in data
    second = parse(first, token_ttl=30, ttl=40, max_ttl=50).describe()
    assert "ttl" not in second
    assert (second["token_ttl"], second["max_ttl"], second["policies"]) == (30, 50, ["B"])


@pytest.mark.parametrize(
    "data",
    [
        {"token_ttl": 2, "token_max_ttl": 1},
        {"token_num_uses": -1},
        {"token_type": "odd"},
        {"token_type": "batch", "token_period": 1},
        {"token_type": "default-batch", "token_num_uses": 1},
        {"token_period": -1},
        {"token_bound_cidrs": "10.0.0.0/8,nonsense"},
    ],
)
def test_invalid_token_fields_are_rejected(data):
    with pytest.raises(BadRequest):
        parse(**data)


def test_update_is_validated_against_the_stored_fields():
    with pytest.raises(BadRequest, match="token_ttl"):
        parse(parse(token_max_ttl=60), token_ttl=61)


def test_policy_list_is_returned_as_written():
    """Terraform compares this list with its configuration. The token's own list is normalized separately."""
    first = parse(token_policies=["zeta", "Alpha", "default"])
    assert first.describe()["token_policies"] == ["zeta", "Alpha", "default"]
    assert first.policies == ("alpha", "default", "zeta")
    assert parse(first, token_ttl="1h").describe()["token_policies"] == ["zeta", "Alpha", "default"]
    changed_elsewhere = msgspec.structs.replace(first, policies=("beta",))
    assert changed_elsewhere.describe()["token_policies"] == ["beta"]
    assert parse(first, token_policies=[]).describe()["token_policies"] == []


def test_auth_method_can_add_policies():
    params = parse(token_policies="a,b", token_period=60).with_policies(["c", "a"])
    assert (params.policies, params.period) == (("c", "a", "b"), 60)


def test_policy_names_are_lowercased_sorted_and_deduplicated():
    assert sanitize_policies([" B", "a", "b ", ""]) == ("a", "b")
