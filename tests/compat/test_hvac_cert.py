"""hvac logs in at a standby with a client certificate, which the standby must forward to the active node."""

from pathlib import Path

import hvac
import hvac.exceptions as errors
import pytest
import trustme
from support.harness.clusters.cluster import Cluster


def write(issued: trustme.LeafCert, path: Path) -> tuple[str, str]:
    """Return the paths of a certificate chain and its key."""
    path.with_suffix(".pem").write_bytes(b"".join(pem.bytes() for pem in issued.cert_chain_pems))
    issued.private_key_pem.write_to_path(path.with_suffix(".key"))
    return f"{path}.pem", f"{path}.key"


@pytest.mark.integration
@pytest.mark.timeout(120)
def test_client_certificate_logs_in_and_renews(tmp_path: Path) -> None:
    clients = trustme.CA()
    ann = write(clients.create_child_ca().issue_cert("ann.example", common_name="ann"), tmp_path / "ann")
    eve = write(trustme.CA().issue_cert("eve.example", common_name="eve"), tmp_path / "eve")
    cluster = Cluster(tmp_path, count=2, tls="optional")
    try:
        cluster.bootstrap()
        root = hvac.Client(url=cluster.leader().address, token=cluster.token)
        root.sys.enable_auth_method("cert")
        role = {"certificate": clients.cert_pem.bytes().decode(), "token_policies": ["dev"], "token_ttl": "10m"}
        root.auth.cert.create_ca_certificate_role("web", allowed_common_names="a*", **role)
        assert root.auth.cert.read_ca_certificate_role("web")["data"]["display_name"] == "web"
        assert root.auth.cert.list_certificate_roles()["data"]["keys"] == ["web"]

        client = hvac.Client(url=cluster.standbys()[0].tls_address, verify=str(cluster.ca_file), cert=ann)
        auth = client.auth.cert.login(cert_pem=ann[0], key_pem=ann[1])["auth"]
        assert (auth["metadata"]["common_name"], auth["policies"]) == ("ann", ["default", "dev"])
        assert client.auth.token.renew_self()["auth"]["lease_duration"] == 600
        with pytest.raises(errors.InvalidRequest, match="no client certificate found"):
            hvac.Client(url=cluster.leader().address, token=client.token).auth.token.renew_self()
        with pytest.raises(errors.InvalidRequest, match="invalid certificate"):
            client.auth.cert.login(cert_pem=eve[0], key_pem=eve[1])
        root.auth.cert.delete_certificate_role("web")
    finally:
        cluster.close()
