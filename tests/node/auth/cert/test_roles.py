"""Managing roles and the configuration."""

import pytest
from support.samples.certificates import SERVER

from strongroom_node.sdk.errors import BadRequest


async def test_role_can_be_created_updated_listed_and_deleted(cert, ca):
    await cert.role("Web", ca, policies="a", allowed_common_names="*.example.com")
    data = await cert.body("read", "certs/wEB")
    assert (data["display_name"], data["token_policies"], data["policies"]) == ("web", ["a"], ["a"])
    assert (data["allowed_common_names"], data["allowed_names"]) == (["*.example.com"], None)
    await cert.request("update", "certs/web", {"token_ttl": "1h", "allowed_common_names": "", "display_name": "w"})
    data = await cert.body("read", "certs/web")
    assert (data["token_ttl"], data["allowed_common_names"], data["display_name"]) == (3600, None, "w")
    assert data["certificate"] == ca.pem
    assert await cert.body("list", "certs") == {"keys": ["web"]}
    await cert.request("delete", "certs/web")
    assert await cert.request("read", "certs/web") is None


async def test_invalid_role_is_rejected(cert, ca):
    for fields, message in (
        ({}, "failed to parse certificate"),
        ({"certificate": ca.pem.replace("M", "N", 1)}, "failed to parse certificate"),
        ({"certificate": ca.pem * 65}, "can contain at most 64"),
        ({"certificate": ca.issue(usages=(SERVER,)).pem}, "nonCA certificates should have TLS client"),
        ({"certificate": ca.pem, "ocsp_ca_certificates": "x"}, "ocsp_ca_certificates"),
        ({"certificate": ca.pem, "token_type": "x"}, "token_type"),
    ):
        with pytest.raises(BadRequest, match=message):
            await cert.request("update", "certs/web", fields)
    assert await cert.request("read", "certs/web") is None


async def test_config_write_keeps_omitted_fields_and_limits_the_cache_size(cert):
    unset = {"disable_binding": False, "enable_identity_alias_metadata": False, "ocsp_cache_size": 0}
    assert await cert.body("read", "config") == unset
    await cert.request("update", "config", {"disable_binding": True})
    await cert.request("update", "config", {"ocsp_cache_size": 7})
    assert await cert.body("read", "config") == {**unset, "disable_binding": True, "ocsp_cache_size": 7}
    for size in (-1, 100_001):
        with pytest.raises(BadRequest, match="cache size"):
            await cert.request("update", "config", {"ocsp_cache_size": size})
