"""The provider's resources for `pki-external-ca` obtain a certificate from Pebble, with a manual HTTP-01 challenge."""

import threading
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.servers.public_ca.pebble import EAB_KEY_ID, EAB_MAC_KEY, Pebble
from support.servers.public_ca.zone import running_zone

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.loopback_only, pytest.mark.timeout(900)]

CONFIGURATION = Path(__file__).with_name("external_ca") / "main.tf"
CERTIFICATE = "vault_pki_external_ca_secret_backend_order_certificate.this"
STEPS = (
    ({}, "www.example.test"),
    ({"changed": True}, "shop.example.test"),
    ({"email": "web@example.test"}, "shop.example.test"),
)
"""The variables of each apply, and the name in its certificate. The second updates the role, and the third replaces the account."""


@contextmanager
def serving_files(directory, port):
    with ThreadingHTTPServer(("127.0.0.1", port), partial(SimpleHTTPRequestHandler, directory=directory)) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


def test_certificate_is_ordered_changed_and_destroyed(strongroom_target, initialized_terraform, pebble, knot, tmp_path):
    terraform = initialized_terraform.copy(tmp_path / "work", [CONFIGURATION], strongroom_target.environment)
    challenge_directory = tmp_path / "www/.well-known/acme-challenge"
    challenge_directory.mkdir(parents=True)
    objects_before = strongroom_target.list_objects()
    with (
        running_zone(knot, tmp_path),
        Pebble(pebble, tmp_path, needs_eab=True) as ca,
        serving_files(tmp_path / "www", ca.http_port),
    ):
        binding = {"eab_kid": EAB_KEY_ID, "eab_key": EAB_MAC_KEY}
        terraform.variables = {
            "changed": False,
            "email": "ops@example.test",
            "version_override": None,
            "pebble": {"directory_url": ca.directory_url, "ca": ca.listener_ca_pem, **binding},
            "challenge_directory": str(challenge_directory),
        }
        assert "require Vault version 2.0.0 or higher" in terraform.run_failing("apply", "-auto-approve")
        terraform.variables["version_override"] = "2.1.0+ent"
        for count, (changes, name) in enumerate(STEPS, 1):
            terraform.variables |= changes
            terraform.apply()
            attributes = terraform.assert_plan_is_empty()[CERTIFICATE]
            certificate = x509.load_pem_x509_certificate(attributes["certificate"].encode())
            names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            assert names.get_values_for_type(x509.DNSName) == [name]
            assert (
                certificate.public_key() == load_pem_private_key(attributes["private_key"].encode(), None).public_key()
            )
            certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(attributes["ca_chain"][0].encode()))
            assert (ca.count_orders(), ca.count_certificates()) == (count, count)
        terraform.destroy()
    assert strongroom_target.list_objects() == objects_before
