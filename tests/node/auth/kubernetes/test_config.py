"""Validation and reading of the kubernetes auth configuration."""

import pytest
from support.fakes.kubernetes import public_pem
from support.harness.mounted import json_of

from strongroom_node.auth.kubernetes.config import PEM_KEYS_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.kubernetes.client import build_base_url


@pytest.mark.integration
async def test_reviewer_jwt_is_absent_from_read_and_repr(mount):
    fields = {"kubernetes_host": "https://k.test:6443", "token_reviewer_jwt": "s3cret", "pem_keys": [public_pem()]}
    await mount.request("update", "config", fields)
    data = json_of(await mount.request("read", "config"))
    assert (data["token_reviewer_jwt_set"], data["pem_keys"]) == (True, [public_pem()])
    assert "s3cret" not in f"{data}{mount.engine.get_config()}"


async def test_config_write_replaces_all_fields(mount):
    await mount.request("update", "config", {"kubernetes_host": "k", "issuer": "i", "disable_iss_validation": False})
    await mount.request("update", "config", {"kubernetes_host": "k"})
    data = await mount.body("read", "config")
    assert (data["issuer"], data["disable_iss_validation"], data["token_reviewer_jwt_set"]) == ("", True, False)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "no host provided"),
        ({"kubernetes_host": "k", "pem_keys": ["nonsense"]}, "any valid public keys"),
        (
            {"kubernetes_host": "k", "pem_keys": ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"]},
            "public keys",
        ),
        ({"kubernetes_host": "k", "pem_keys": ["x"] * (PEM_KEYS_MAX + 1)}, "pem_keys"),
        ({"kubernetes_host": "file:///etc/passwd"}, "URL with no user info"),
        ({"kubernetes_host": "https://user:pw@k.test"}, "URL with no user info"),
        ({"kubernetes_host": "https://k.test/?a=b"}, "URL with no user info"),
        ({"kubernetes_host": "https://k.test/#a"}, "URL with no user info"),
        ({"kubernetes_host": "https://k.test:99999"}, "URL with no user info"),
        ({"kubernetes_host": "https://["}, "URL with no user info"),
    ],
)
async def test_invalid_config_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "config", fields)


def test_host_without_a_scheme_defaults_to_https():
    assert build_base_url("k.test") == "https://k.test"
    assert build_base_url("10.0.0.1:6443") == "https://10.0.0.1:6443"
    assert build_base_url("http://k.test/api/") == "http://k.test/api"
