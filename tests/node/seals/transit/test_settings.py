"""Validation of the transit seal's stanza."""

import ssl

import pytest
import trustme

from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit.settings import read_settings
from strongroom_storage.seal.errors import SealConfigInvalid

VALID = {"address": "https://vault.test:8200", "mount_path": "transit/", "key_name": "unseal", "token": "hvs.secret"}


def read(**changes):
    return read_settings(SealStanza("transit", {**VALID, **changes}))


def test_complete_stanza_is_parsed_with_secure_tls_defaults():
    settings = read(address="https://vault.test:8200/", namespace="team/", disable_renewal="true", key_id_prefix="a")
    assert settings.address == "https://vault.test:8200"
    assert settings.build_path("encrypt") == "transit/encrypt/unseal"
    assert (settings.namespace, settings.is_renewal_enabled, settings.key_id_prefix) == ("team", False, "a")
    assert settings.tls.verify_mode is ssl.CERT_REQUIRED
    assert settings.tls.check_hostname
    assert settings.tls.minimum_version is ssl.TLSVersion.TLSv1_2
    assert "secret" not in repr(settings)
    assert "secret" not in repr(SealStanza("transit", VALID))


def test_http_address_has_no_tls_and_path_segments_are_escaped():
    settings = read(address="http://127.0.0.1:8200", mount_path="/a/b c/", key_name="k/../x")
    assert settings.tls is None
    assert settings.build_path("decrypt") == "a/b%20c/decrypt/k%2F..%2Fx"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"address": ""}, "address is required"),
        ({"address": "vault.test:8200"}, "address must be a URL"),
        ({"address": "unix:///run/vault.sock"}, "address must be a URL"),
        ({"address": "https://"}, "address must be a URL"),
        ({"address": "https://[::1"}, "address is not a URL"),
        ({"address": "https://vault.test:port"}, "address is not a URL"),
        ({"address": "https://user:pass@vault.test"}, "must not contain user info, a query or a fragment"),
        ({"address": "https://vault.test/?a=b"}, "must not contain user info, a query or a fragment"),
        ({"mount_path": ""}, "mount_path is required"),
        ({"mount_path": "//"}, "mount_path is not a valid mount path"),
        ({"mount_path": "a/../sys"}, "mount_path is not a valid mount path"),
        ({"key_name": ""}, "key_name is required"),
        ({"key_name": 5}, "key_name must be a string"),
        ({"token": "hvs.secret\r\nX-Evil: 1"}, "token must be printable ASCII"),
        ({"namespace": "tëam"}, "namespace must be printable ASCII"),
        ({"disable_renewal": "perhaps"}, "disable_renewal must be true or false"),
        ({"tls_skip_verify": "perhaps"}, "tls_skip_verify must be true or false"),
        ({"tls_client_cert": "/x"}, "tls_client_cert and tls_client_key must be set together"),
        ({"tls_ca_cert": "/no/such/file"}, "cannot read a TLS file: No such file or directory"),
    ],
)
def test_invalid_stanza_is_rejected_without_echoing_secrets(changes, reason):
    with pytest.raises(SealConfigInvalid, match=r'^seal "transit": ') as raised:
        read(**changes)
    assert reason in str(raised.value)
    assert "secret" not in str(raised.value)
    assert "pass@" not in str(raised.value)


def test_tls_files_are_loaded_with_the_stanza(tmp_path):
    ca = trustme.CA()
    ca_file, certificate, key = (tmp_path / name for name in ("ca.pem", "cert.pem", "key.pem"))
    ca.cert_pem.write_to_path(ca_file)
    issued = ca.issue_cert("client.test")
    issued.private_key_pem.write_to_path(key)
    issued.cert_chain_pems[0].write_to_path(certificate)
    settings = read(tls_ca_cert=str(ca_file), tls_client_cert=str(certificate), tls_client_key=str(key))
    assert len(settings.tls.get_ca_certs()) == 1
    key.write_text("torn")
    with pytest.raises(SealConfigInvalid, match="cannot read a TLS file"):
        read(tls_client_cert=str(certificate), tls_client_key=str(key))
    unchecked = read(tls_skip_verify="1", tls_ca_cert="/not/read")
    assert unchecked.tls.verify_mode is ssl.CERT_NONE


def test_tls_files_may_have_cr_line_endings(tmp_path):
    ca = trustme.CA()
    client = ca.issue_cert("client")
    files = {
        "tls_ca_cert": ca.cert_pem,
        "tls_client_cert": client.cert_chain_pems[0],
        "tls_client_key": client.private_key_pem,
    }
    for name, blob in files.items():
        (tmp_path / name).write_bytes(blob.bytes().replace(b"\n", b"\r"))
    stanza = {"address": "https://127.0.0.1:1", "token": "t", "key_name": "k", "mount_path": "transit"}
    settings = read_settings(SealStanza("transit", stanza | {name: str(tmp_path / name) for name in files}))
    assert len(settings.tls.get_ca_certs()) == 1
