"""The translation of Vault's `s3` stanza. No request is sent."""

import pytest

from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.s3 import build_client_config


@pytest.mark.parametrize(
    ("settings", "endpoint"),
    [
        ({"endpoint": "s3.example.test"}, "https://b.s3.example.test"),
        ({"endpoint": "s3.example.test", "disable_ssl": "true", "s3_force_path_style": True}, "http://s3.example.test"),
        ({"endpoint": "https://127.0.0.1:9000/", "disable_ssl": True}, "https://127.0.0.1:9000"),
    ],
)
def test_endpoint_has_the_scheme_and_the_style_that_vault_uses(settings, endpoint):
    assert build_client_config({"bucket": "b", **settings}, {})["endpoint"] == endpoint


def test_environment_overrides_the_stanza():
    environ = {"AWS_S3_BUCKET": "other", "AWS_DEFAULT_REGION": "eu-west-1"}
    assert build_client_config({"bucket": "b", "region": "x"}, environ) == {"bucket": "other", "region": "eu-west-1"}
    with pytest.raises(TakeoverFailed, match="no bucket"):
        build_client_config({}, {})


@pytest.mark.parametrize("name", ["access_key", "session_token", "region", "bucket", "endpoint"])
@pytest.mark.parametrize("character", ["\t", "\n", "\u00a0"])
def test_setting_with_whitespace_is_named_but_not_quoted(name, character):
    settings = {"bucket": "b", "access_key": "a", "secret_key": "s", name: f"hidden{character}"}
    with pytest.raises(TakeoverFailed, match=f"{name} must not contain whitespace") as raised:
        build_client_config(settings, {})
    assert "hidden" not in str(raised.value)
