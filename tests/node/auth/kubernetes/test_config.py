"""What may be configured, and what is shown of it."""

import pytest
from support.fakes.kubernetes import public_pem
from support.harness.mounted import json_of

from strongroom_node.auth.kubernetes.config import PEM_KEYS_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.kubernetes.client import build_base_url


@pytest.mark.integration
async def test_the_reviewers_token_is_never_shown(mount):
    given = {"kubernetes_host": "https://k.test:6443", "token_reviewer_jwt": "s3cret", "pem_keys": [public_pem()]}
    await mount.request("update", "config", given)
    shown = json_of(await mount.request("read", "config"))
    assert (shown["token_reviewer_jwt_set"], shown["pem_keys"]) == (True, [public_pem()])
    assert "s3cret" not in f"{shown}{mount.engine.get_config()}"


async def test_a_write_replaces_everything(mount):
    await mount.request("update", "config", {"kubernetes_host": "k", "issuer": "i", "disable_iss_validation": False})
    await mount.request("update", "config", {"kubernetes_host": "k"})
    shown = await mount.body("read", "config")
    assert (shown["issuer"], shown["disable_iss_validation"], shown["token_reviewer_jwt_set"]) == ("", True, False)


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({}, "no host provided"),
        ({"kubernetes_host": "k", "pem_keys": ["nonsense"]}, "any valid public keys"),
        (
            {"kubernetes_host": "k", "pem_keys": ["-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"]},
            "public keys",
        ),
        ({"kubernetes_host": "k", "pem_keys": ["x"] * (PEM_KEYS_MAX + 1)}, "pem_keys"),
        ({"kubernetes_host": "file:///etc/passwd"}, "URL without"),
        ({"kubernetes_host": "https://user:pw@k.test"}, "URL without"),
        ({"kubernetes_host": "https://k.test/?a=b"}, "URL without"),
        ({"kubernetes_host": "https://k.test/#a"}, "URL without"),
        ({"kubernetes_host": "https://k.test:99999"}, "URL without"),
        ({"kubernetes_host": "https://["}, "URL without"),
    ],
)
async def test_what_is_refused(mount, given, told):
    with pytest.raises(BadRequest, match=told):
        await mount.request("update", "config", given)


def test_a_host_alone_means_https():
    assert build_base_url("k.test") == "https://k.test"
    assert build_base_url("10.0.0.1:6443") == "https://10.0.0.1:6443"
    assert build_base_url("http://k.test/api/") == "http://k.test/api"
