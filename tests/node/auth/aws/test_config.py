"""Configuration of the aws auth method. These tests do not call AWS."""

import pytest

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath


async def test_secret_key_is_absent_from_read_and_repr(bare):
    assert await bare.request("read", "config/client") is None
    await bare.request(
        "update", "config/client", {"access_key": "AK", "secret_key": "s3cret", "sts_region": "eu-west-1"}
    )
    await bare.request("update", "config/client", {"iam_server_id_header_value": "vault.test"})
    data = await bare.body("read", "config/client")
    assert (data["access_key"], data["sts_region"], data["max_retries"]) == ("AK", "eu-west-1", -1)
    assert "s3cret" not in f"{data}{bare.engine.get_client_config()}"
    assert bare.engine.get_client_config().secret_key == "s3cret"
    await bare.request("delete", "config/client")
    assert await bare.request("read", "config/client") is None


async def test_sts_role_can_be_written_listed_and_deleted(bare):
    path, role = "config/sts/111122223333", "arn:aws:iam::111122223333:role/ask"
    await bare.request("update", path, {"sts_role": role})
    assert await bare.body("read", path) == {"sts_role": role, "external_id": ""}
    assert await bare.body("list", "config/sts") == {"keys": ["111122223333"]}
    await bare.request("delete", path)
    assert await bare.request("read", path) is None
    with pytest.raises(UnsupportedPath):
        await bare.request("update", "config/sts/12", {"sts_role": role})


async def test_identity_config_round_trips_and_setting_iam_metadata_to_default_resets_it(bare):
    await bare.request(
        "update", "config/identity", {"iam_alias": "unique_id", "iam_metadata": [], "ec2_metadata": "region"}
    )
    data = await bare.body("read", "config/identity")
    assert (data["iam_alias"], data["iam_metadata"], data["ec2_metadata"]) == ("unique_id", [], ["region"])
    await bare.request("update", "config/identity", {"iam_metadata": "default"})
    assert (await bare.body("read", "config/identity"))["iam_metadata"] == ["account_id", "auth_type"]


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("client", {"sts_endpoint": "file:///etc/passwd"}, "sts_endpoint"),
        ("client", {"iam_endpoint": "https://a:b@iam.test"}, "iam_endpoint"),
        ("identity", {"iam_alias": "instance_id"}, "iam_alias"),
        ("identity", {"ec2_metadata": "client_arn"}, "ec2_metadata"),
        ("sts/111122223333", {}, "sts_role cannot be empty"),
        ("sts/111122223333", {"sts_role": "admin"}, "sts_role"),
    ],
)
async def test_invalid_config_is_rejected(bare, path, fields, message):
    with pytest.raises(BadRequest, match=message):
        await bare.request("update", f"config/{path}", fields)


async def test_endpoints_need_no_scheme_and_read_back_as_written(bare):
    await bare.request("update", "config/client", {"sts_endpoint": "localhost", "rotation_period": 0})
    settings = await bare.body("read", "config/client")
    assert (settings["sts_endpoint"], settings["rotation_period"], settings["role_arn"]) == ("localhost", 0, "")
