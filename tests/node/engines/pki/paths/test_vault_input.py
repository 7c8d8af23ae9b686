"""Requests that Vault accepts have Vault's effect, with a warning where the result may not work."""

import pytest
from cryptography import x509

from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest

ROOT = {"common_name": "Root", "key_type": "ec", "ttl": "48h"}


def has_country_warning(response):
    return any("two-letter codes" in warning for warning in response.warnings)


@pytest.mark.parametrize("country", ["United States", "Österreich"])
async def test_country_longer_than_two_letters_causes_a_warning_but_issuance_and_revocation_work(pki, country):
    assert has_country_warning(await pki.request("update", "root/generate/internal", {**ROOT, "country": country}))
    role = {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}
    assert not has_country_warning(await pki.request("update", "roles/web", {**role, "country": "DE"}))
    assert has_country_warning(await pki.request("update", "roles/web", {**role, "country": country}))
    issued = await pki.body("update", "issue/web", {"common_name": "a.test"})
    certificate = ParsedCertificate(parse_pem_blocks(issued["certificate"])[0].der)
    assert certificate.subject.get(x509.NameOID.COUNTRY_NAME) == country
    await pki.request("update", "revoke", {"serial_number": issued["serial_number"]})
    assert len(x509.load_der_x509_crl((await pki.request("read", "crl")).raw.body)) == 1


async def test_an_eab_can_be_created_before_acme_is_enabled(pki):
    response = await pki.request("update", "roles/later/acme/new-eab")
    assert response.data["acme_directory"] == "roles/later/acme/directory"
    assert response.warnings[0].startswith("ACME is disabled")
    assert (await pki.body("list", "eab"))["keys"] == [response.data["id"]]


@pytest.mark.parametrize("empty", [None, ""])
async def test_an_empty_usage_makes_an_issuer_read_only(pki, empty):
    await pki.request("update", "root/generate/internal", ROOT)
    await pki.request("update", "roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    assert (await pki.body("patch", "issuer/default", {"usage": empty}))["usage"] == "read-only"
    with pytest.raises(BadRequest, match="may not be used"):
        await pki.request("update", "issue/web", {"common_name": "a.test"})


async def test_the_crl_configuration_has_vaults_defaults(pki):
    defaults = await pki.body("read", "config/crl")
    assert defaults["max_crl_entries"] == 100_000
    assert await pki.body("update", "config/crl", {"expiry": "", "delta_rebuild_interval": None}) == defaults


async def test_tidy_interval_of_zero_runs_tidy_every_minute(pki):
    assert (await pki.body("update", "config/auto-tidy", {"interval_duration": 0}))["interval_duration"] == 60


@pytest.mark.parametrize("field", ["certificate", "serial_number"])
async def test_revocation_while_the_issuer_is_deleted_appears_on_the_crl_after_reimport(pki, field):
    root = await pki.body("update", "root/generate/exported", ROOT)
    await pki.request("update", "roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    issued = await pki.body("update", "issue/web", {"common_name": "a.test"})
    await pki.request("delete", "root")
    other = await pki.body("update", "root/generate/internal", {**ROOT, "common_name": "Other"})
    (warning,) = (await pki.request("update", "revoke", {field: issued[field]})).warnings
    assert "issuer was deleted" in warning
    await pki.request("update", "issuers/import/cert", {"pem_bundle": other["certificate"]})
    bundle = {"pem_bundle": f"{root['certificate']}\n{root['private_key']}"}
    (issuer,) = (await pki.body("update", "issuers/import/bundle", bundle))["imported_issuers"]
    (entry,) = x509.load_pem_x509_crl((await pki.body("read", f"issuer/{issuer}/crl"))["crl"].encode())
    assert entry.serial_number == int(issued["serial_number"].replace(":", ""), 16)
