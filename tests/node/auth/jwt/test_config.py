"""Configuration of the key sources of a jwt mount."""

import pytest
from joserfc.jwk import ECKey
from support.fakes.openid import running_provider

from strongroom_node.sdk.errors import BadRequest, UpstreamFailed

KEY = ECKey.generate_key("P-256").as_pem(private=False).decode()
SOURCE = "exactly one of"


async def test_config_write_replaces_all_fields(mount):
    assert await mount.request("read", "config") is None
    with pytest.raises(BadRequest, match="could not load configuration"):
        await mount.login("x")
    await mount.request("update", "config", {"jwt_validation_pubkeys": KEY, "default_role": "dev"})
    await mount.request("update", "config", {"jwt_validation_pubkeys": [KEY]})
    data = await mount.body("read", "config")
    assert (data["default_role"], data["jwt_validation_pubkeys"]) == ("", [KEY.strip()])


async def test_secrets_are_absent_from_read_and_repr(oidc_mount):
    config = oidc_mount.engine.require_issuer().config
    text = repr(config) + str(await oidc_mount.body("read", "config"))
    assert config.oidc_client_secret not in text
    assert "state_key" not in text


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, SOURCE),
        ({"jwt_validation_pubkeys": KEY, "jwks_url": "https://x"}, SOURCE),
        ({"jwt_validation_pubkeys": "x"}, "error parsing public key"),
        ({"jwt_validation_pubkeys": [KEY] * 101}, "at most 100 keys"),
        ({"jwt_validation_pubkeys": KEY, "jwt_supported_algs": "HS256"}, 'unsupported signing algorithm "HS256"'),
        ({"jwt_validation_pubkeys": KEY, "jwt_supported_algs": "none"}, 'unsupported signing algorithm "none"'),
        ({"oidc_discovery_url": "https://x", "oidc_client_id": "x"}, "must be set for OIDC"),
        ({"jwks_url": "https://x", "provider_config": {"provider": "okta"}}, "unsupported provider"),
        ({"jwks_pairs": [{"jwks_ca_pem": "x"}]}, "jwks_pairs.*jwks_url"),
        ({"jwks_pairs": "["}, "jwks_pairs.*a list of maps"),
        ({"jwks_pairs": [{"jwks_url": "http://127.0.0.1:1"}], "jwks_ca_pem": "x"}, "as part of the 'jwks_pairs'"),
        ({"jwks_pairs": [{"jwks_url": "http://127.0.0.1:1"}]}, "error checking jwks URL"),
        ({"jwks_url": "https://x", "jwks_ca_pem": "x"}, "CA PEM"),
        ({"jwks_url": "file:///etc/passwd"}, "error checking jwks URL"),
        ({"oidc_discovery_url": "http://127.0.0.1:1"}, "error checking oidc discovery URL"),
    ],
)
async def test_invalid_config_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "config", fields)
    assert await mount.request("read", "config") is None


@pytest.mark.parametrize(
    "document",
    [
        {"issuer": "https://evil.example"},
        {"jwks_uri": None},
        {"authorization_endpoint": "file:///etc/passwd"},
        {"token_endpoint": ""},
    ],
)
async def test_invalid_discovery_document_is_rejected(oidc_mount, provider, document):
    provider.document = document
    with pytest.raises(BadRequest, match="error checking oidc discovery URL"):
        await oidc_mount.configure(provider)


@pytest.mark.integration
async def test_login_accepts_keys_from_each_jwks_pair_and_works_while_another_jwks_url_is_unreachable(
    jwt_mount, provider
):
    with running_provider() as other:
        pairs = [{"jwks_url": f"{item.address}/jwks", "jwks_ca_pem": item.certificate} for item in (other, provider)]
        await jwt_mount.request("update", "config", {"jwks_pairs": pairs})
        assert (await jwt_mount.body("read", "config"))["jwks_pairs"] == pairs
        assert (await jwt_mount.login(other.sign(sub="bob"))).alias == "bob"
        assert (await jwt_mount.login(provider.sign())).alias == "ann"
        provider.keys = provider.shown = [provider.new_key()]
        with pytest.raises(BadRequest, match="no known key"):
            await jwt_mount.login(provider.sign())
        jwt_mount.clock.advance(6)
        assert await jwt_mount.login(provider.sign())
    jwt_mount.clock.advance(4000)
    assert await jwt_mount.login(provider.sign(exp=1 << 40))
    with pytest.raises(UpstreamFailed):
        await jwt_mount.login(other.sign(exp=1 << 40))


async def test_unused_keys_of_provider_config_get_a_warning(mount):
    settings = {
        "jwt_validation_pubkeys": KEY,
        "provider_config": {"provider": "azure", "domain": "a", "fetch_group": ""},
    }
    assert "no effect: domain" in (await mount.request("update", "config", settings)).warnings[0]


@pytest.mark.parametrize(
    ("provider_config", "message"),
    [
        ({"provider": "azure", "fetch_group": True}, "did you mean fetch_groups"),
        ({"provider": "gsuite", "domaim": "example.com"}, "did you mean domain"),
        ({"providers": "azure", "fetch_groups": True}, "without its key provider"),
    ],
)
async def test_misspelled_key_of_provider_config_is_rejected(mount, provider_config, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "config", {"jwt_validation_pubkeys": KEY, "provider_config": provider_config})
