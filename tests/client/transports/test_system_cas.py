"""The blocking client trusts the system's CAs as OpenSSL does, but parses the bundle only if it must."""

import ssl

import pytest
import trustme
from support.fakes.vault import TLSServer, running_fake
from support.samples.system_cas import write_system_cas

from strongroom_client.errors import ConnectionFailed
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

CA = trustme.CA(organization_unit_name="one")
OWN = CA.cert_pem.bytes()
NAMESAKE = trustme.CA(organization_unit_name="one").cert_pem.bytes()
OTHER = trustme.CA().cert_pem.bytes()
REJECT_SERVER_AUTH = bytes.fromhex("300ca00a06082b06010505070301")
DISTRUSTED = (
    ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(OWN.decode()) + REJECT_SERVER_AUTH)
    .replace(" CERTIFICATE", " TRUSTED CERTIFICATE")
    .encode()
)


@pytest.mark.parametrize(
    ("bundle", "hashed_ca", "settings", "is_trusted", "bundle_loads"),
    [
        pytest.param(OWN, OWN, {}, True, 0, id="both"),
        pytest.param(OTHER, OWN, {}, True, 0, id="directory"),
        pytest.param(OWN, OTHER, {}, True, 1, id="bundle"),
        pytest.param(OWN, NAMESAKE, {}, True, 1, id="outdated-directory"),
        pytest.param(OTHER, OTHER, {}, False, 1, id="neither"),
        pytest.param(DISTRUSTED, OWN, {}, False, 1, id="distrusted"),
        pytest.param(OWN, OWN, {"tls_server_name": "other.test"}, False, 1, id="wrong-name"),
        pytest.param(OWN, OWN, {"ca_cert_pem": OTHER.decode()}, False, 0, id="configured-ca"),
    ],
)
def test_system_cas_are_trusted(tmp_path, monkeypatch, bundle, hashed_ca, settings, is_trusted, bundle_loads):
    for name, value in write_system_cas(tmp_path, bundle, hashed_ca).items():
        monkeypatch.setenv(name, value)
    loads = []
    load_bundle = ssl.SSLContext.load_default_certs
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda context: loads.append(load_bundle(context)))
    with running_fake(TLSServer, ca=CA) as vault:
        vault.add_response("PUT", "a", {})
        client = SyncClient(Settings(vault.address, **settings))
        for _ in range(2):
            if is_trusted:
                client.call("PUT", "a")
            else:
                with pytest.raises(ConnectionFailed, match="failed to verify certificate"):
                    client.call("PUT", "a")
    assert (len(vault.requests), len(loads)) == (2 if is_trusted else 0, bundle_loads)
