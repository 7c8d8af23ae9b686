"""Vault's settings of issuers, CRLs and tidy work or warn, and are read back as Vault returns them."""

import pytest
from cryptography import x509

from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize(
    ("path", "name", "written", "stored"),
    [
        ("config/crl", "max_crl_entries", 500, 500),
        ("config/crl", "unified_crl", True, True),
        ("config/auto-tidy", "min_startup_backoff_duration", "1m", 60),
        ("config/auto-tidy", "max_startup_backoff_duration", "2h", 7200),
        ("config/auto-tidy", "revocation_queue_safety_buffer", "1h", 3600),
        ("config/auto-tidy", "tidy_revocation_queue", True, True),
        ("config/auto-tidy", "pause_duration", "90", "1m30s"),
    ],
)
async def test_setting_without_effect_is_stored_with_a_warning(pki, path, name, written, stored):
    defaults = await pki.body("read", path)
    assert not (await pki.request("update", path, {name: defaults[name]})).warnings
    (warning,) = (await pki.request("update", path, {name: written})).warnings
    assert warning.startswith(f"{name} has no effect: ")
    assert await pki.body("read", path) == {**defaults, name: stored}


async def test_writing_zero_to_max_crl_entries_keeps_the_stored_value(pki):
    for written, stored in ((7, 7), (0, 7), (-2, 7), (-1, -1)):
        assert (await pki.body("update", "config/crl", {"max_crl_entries": written}))["max_crl_entries"] == stored


async def test_tidy_revocation_list_is_an_alias_of_tidy_revoked_certs(pki):
    await pki.request("update", "tidy", {"tidy_revocation_list": True})
    assert (await pki.body("read", "tidy-status"))["tidy_revoked_certs"] is True


async def test_a_cluster_path_is_read_back_with_its_trailing_slash(pki):
    paths = {"path": "https://a.test/v1/pki/", "aia_path": "http://a.test/v1/pki"}
    assert await pki.body("update", "config/cluster", paths) == paths
    assert await pki.body("update", "config/cluster", {"aia_path": paths["aia_path"]}) == paths
    assert pki.engine.get_cluster_config().path == "https://a.test/v1/pki"
    assert (await pki.body("update", "config/cluster", {"path": "https://b.test"}))["path"] == "https://b.test"


async def test_issuer_with_only_aia_templating_enabled_uses_the_urls_of_the_mount(ca_mount):
    assert (await ca_mount.body("read", "issuer/default"))["enable_aia_url_templating"] is False
    await ca_mount.request("update", "config/urls", {"ocsp_servers": "http://a.test/ocsp"})
    issuer = await ca_mount.body("update", "issuer/default", {"enable_aia_url_templating": True})
    assert (issuer["enable_aia_url_templating"], issuer["ocsp_servers"]) == (True, [])
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    issued = await ca_mount.body("update", "issue/r", {"common_name": "a.test"})
    extensions = x509.load_pem_x509_certificate(issued["certificate"].encode()).extensions
    (access,) = extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    assert access.access_location.value == "http://a.test/ocsp"


async def test_issuer_usage_and_signature_algorithm_are_normalized_as_in_vault(ca_mount):
    fields = {"usage": "issuing-certificates", "revocation_signature_algorithm": "ecdsawithsha256"}
    response = await ca_mount.request("update", "issuer/default", fields)
    assert response.data["usage"] == "issuing-certificates,read-only"
    assert (response.data["revocation_signature_algorithm"], response.warnings) == ("ECDSAWithSHA256", [])
    response = await ca_mount.request("patch", "issuer/default", {"revocation_signature_algorithm": "SHA256WithRSA"})
    assert response.warnings == ["revocation_signature_algorithm has no effect: this key signs with ECDSAWithSHA256"]


async def test_always_enforce_err_applies_to_ca_certificates(ca_mount):
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    fields = {"csr": csr["csr"], "ttl": "750h"}
    await ca_mount.request("update", "root/sign-intermediate", fields)
    await ca_mount.request("patch", "issuer/default", {"leaf_not_after_behavior": "always_enforce_err"})
    with pytest.raises(BadRequest, match="beyond the expiration of the CA"):
        await ca_mount.request("update", "root/sign-intermediate", fields)
