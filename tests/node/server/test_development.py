import ssl
import stat
from dataclasses import replace

from cryptography import x509

from strongroom_node.config.schema import build_dev_config
from strongroom_node.server.development import generate_certificates, generate_root_token, with_tls


def test_dev_certificate_is_signed_by_the_dev_ca_and_has_the_requested_sans(tmp_path):
    certificates = generate_certificates(str(tmp_path / "tls"), ["vault.test", "10.1.2.3"])
    ca = x509.load_pem_x509_certificate(certificates.ca.read_bytes())
    leaf = x509.load_pem_x509_certificate((certificates.directory / "vault-cert.pem").read_bytes())
    leaf.verify_directly_issued_by(ca)
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost", "vault.test"]
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == ["127.0.0.1", "::1", "10.1.2.3"]
    assert ca.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    ssl.create_default_context(cafile=certificates.ca)
    assert all(stat.S_IMODE(path.stat().st_mode) == 0o600 for path in certificates.directory.iterdir())
    certificates.remove()
    assert certificates.ca.exists()  # a directory that the operator specified is not deleted


def test_temporary_certificate_directory_is_removed(monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)
    certificates = generate_certificates("", [])
    assert certificates.directory.parent == tmp_path
    certificates.remove()
    assert not certificates.directory.exists()
    listener = with_tls(build_dev_config(), certificates).listeners[0]
    assert not listener.tls_disable
    assert replace(listener, tls_disable=True).tls_cert_file.endswith("vault-cert.pem")


def test_dev_root_tokens_are_random_service_tokens():
    assert generate_root_token() != generate_root_token()
    assert generate_root_token().startswith("hvs.")
    assert len(generate_root_token()) == 28
