"""Set up a CA, issue a certificate, find it by its name and revoke it."""

import subprocess
from datetime import timedelta

from cryptography import x509
from playwright.sync_api import expect
from support.harness.clients.browser import is_full_run, unique


def download(user, name, path):
    with user.page.expect_download() as started:
        user.click(name)
    started.value.save_as(path)
    return path


def test_operator_creates_a_ca_and_issues_finds_and_revokes_a_certificate(user, job_api, tmp_path):
    mount, domain = unique("ca"), f"{unique('corp')}.example"
    with user.clicking_at_most(12):
        user.click("All engines")
        user.click("Enable engine")
        user.click("PKI A CA that issues X.509 certificates.")
        user.type("Path", mount)
        user.click("Enable")
        user.type("Common name", "Corp Root")
        user.tab.expect_text("maximum TTL rises from 32 days to 10 years")
        user.click("Create CA")
        user.type("Role name", "web")
        user.type("Allowed domains", f"*.{domain}")
        user.click("Create role")
        user.type("Common name", f"shop.{domain}")
        user.click("Issue")
        user.tab.expect_text("shown only once")
        assert "PRIVATE KEY" not in user.page.content()
        bundle = download(user, "Download bundle", tmp_path / "bundle.pem")
        root = download(user, "CA certificate", tmp_path / "root.pem")
    verify = ["openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-verify_hostname", f"shop.{domain}"]
    subprocess.run([*verify, "-CAfile", root, bundle], check=True, capture_output=True)
    assert "PRIVATE KEY" in bundle.read_text()
    leaf, ca = x509.load_pem_x509_certificates(bundle.read_bytes())
    assert ca.not_valid_after_utc - ca.not_valid_before_utc > timedelta(days=5 * 366)
    [point] = leaf.extensions.get_extension_for_class(x509.CRLDistributionPoints).value
    assert point.full_name[0].value.startswith(f"{job_api.address}/v1/{mount}/issuer/")

    other = job_api.write(f"{mount}/issue/web", common_name=f"mail.{domain}")["data"]["serial_number"]
    user.click("Home")
    with user.clicking_at_most(4):
        user.click("Certificates")
        user.type("Find by name", f"shop.{domain}")
        expect(user.page.locator("main tbody a")).to_have_text([f"shop.{domain}"])
        user.click(f"shop.{domain}")
        user.click("Revoke")
        user.type(f"Type shop.{domain} to confirm", f"shop.{domain}")
        user.click("Revoke")
    user.tab.expect_text("Revoked on")
    expect(user.page.get_by_role("button", name="Revoke")).to_have_count(0)
    assert job_api.read(f"{mount}/cert/{leaf.serial_number:040x}")["revocation_time"]
    assert not job_api.read(f"{mount}/cert/{other}")["revocation_time"]
    job_api.send("DELETE", f"sys/mounts/{mount}")


def test_one_of_many_certificates_is_found_by_its_name_or_part_of_it(user, job_api):
    count, mount = 9_998 if is_full_run() else 260, job_api.mount("pki")
    job_api.write(f"{mount}/root/generate/internal", common_name="Root", key_type="ec")
    job_api.write(f"{mount}/roles/web", allow_any_name=True, key_type="ec", ttl="3h")
    job_api.write_many([f"{mount}/issue/web"] * count, common_name="www.example.com")
    job_api.write(f"{mount}/issue/web", common_name="billing.example.org", ttl="9h")
    names = user.page.locator("main tbody a")
    user.tab.go(f"{mount}/")
    expect(names).to_have_count(50)
    for text in ("example.org", "BILL", "billing.exam"):
        user.type("Find by name", "root")
        expect(names).to_have_text(["Root"])
        user.type("Find by name", text)
        expect(names).to_have_text(["billing.example.org"])
    user.click("billing.example.org")
    user.tab.expect_title("billing.example.org")
    job_api.send("DELETE", f"sys/mounts/{mount}")
