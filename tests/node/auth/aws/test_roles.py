"""Validation and updates of roles. These tests do not call AWS."""

import pytest

from strongroom_node.sdk.errors import BadRequest

WILD = "arn:aws:iam::123456789012:*"
EC2 = {"auth_type": "ec2", "bound_ami_id": "ami-1"}
INFERENCE = {"inferred_entity_type": "ec2_instance", "inferred_aws_region": "eu-west-1"}


async def test_role_update_keeps_omitted_fields_and_ignores_case(bare):
    await bare.request("update", "role/Dev", {**EC2, "ttl": "1m", "role_tag": "Strongroom"})
    first = await bare.body("read", "role/dev")
    await bare.request("update", "role/dEV", {"bound_region": "eu-west-1,eu-west-2"})
    data = await bare.body("read", "role/DEV")
    assert (data["bound_ami_id"], data["bound_region"], data["ttl"]) == (["ami-1"], ["eu-west-1", "eu-west-2"], 60)
    assert (data["role_id"], data["role_tag"], data["auth_type"]) == (first["role_id"], "Strongroom", "ec2")
    assert not any("key" in name for name in data)
    assert await bare.body("list", "roles") == await bare.body("list", "role") == {"keys": ["dev"]}
    await bare.request("delete", "role/DEV")
    assert await bare.request("read", "role/dev") is None


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "at least one bound"),
        ({"auth_type": "odd"}, "unrecognized auth_type"),
        ({"bound_ami_id": "ami-1"}, "not allowing ec2"),
        ({"bound_account_id": "123456789012", "bound_iam_principal_arn": WILD}, "not allowing ec2"),
        ({**EC2, "bound_iam_principal_arn": WILD}, "not allowing iam"),
        ({**EC2, **INFERENCE}, "inferred_entity_type"),
        ({"bound_ami_id": "ami-1", **INFERENCE, "inferred_entity_type": "odd"}, "inferred_entity_type"),
        ({"bound_ami_id": "ami-1", **INFERENCE, "inferred_aws_region": "attacker.test/"}, "inferred_aws_region"),
        ({"bound_iam_principal_arn": WILD, "inferred_aws_region": "eu-west-1"}, "inferred_aws_region"),
        ({**EC2, "allow_instance_migration": True, "disallow_reauthentication": True}, "cannot specify both"),
        ({"bound_iam_principal_arn": WILD, "role_tag": "x"}, "require the ec2 auth_type"),
        ({"bound_iam_principal_arn": "*"}, "any AWS account"),
        ({"bound_iam_principal_arn": "arn:aws:iam::*"}, "any AWS account"),
        ({"bound_iam_principal_arn": "arn:aws:iam::123456789012:root"}, "not the ARN"),
        ({"bound_iam_principal_arn": "ann"}, "not the ARN"),
        ({"bound_iam_principal_arn": "arn:aws:sts::123456789012:assumed-role/dev/ann"}, "bind the role"),
        ({"bound_iam_principal_arn": [WILD] * 65}, "at most 64 ARNs"),
    ],
)
async def test_invalid_role_is_rejected(bare, fields, message):
    with pytest.raises(BadRequest, match=message):
        await bare.request("update", "role/r", fields)
    assert await bare.request("read", "role/r") is None


async def test_auth_type_and_unique_id_resolution_cannot_be_changed(bare):
    await bare.request("update", "role/r", {"bound_iam_principal_arn": WILD})
    with pytest.raises(BadRequest, match="auth_type"):
        await bare.request("update", "role/r", EC2)
    with pytest.raises(BadRequest, match="from true to false"):
        await bare.request("update", "role/r", {"resolve_aws_unique_ids": False})


@pytest.mark.parametrize("fields", [{"instance_id": "i-1:m=true"}, {"policies": ["a:m=true"]}])
async def test_role_tag_field_cannot_inject_another_field(bare, fields):
    await bare.request("update", "role/r", {**EC2, "role_tag": "Strongroom"})
    with pytest.raises(BadRequest, match="colons, commas or equals signs"):
        await bare.request("update", "role/r/tag", fields)
