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
