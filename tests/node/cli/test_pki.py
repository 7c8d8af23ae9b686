"""`pki` commands against a real server: what they make is in its mounts."""

import io
import json
from ipaddress import ip_network

import pytest
from cryptography import x509
from support.csrs import extension_of

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams


@pytest.fixture(scope="module")
def vault(dev_server, tmp_path_factory):
    """Run a command line; its code, its output and what it noted."""
    environment = {
        "VAULT_ADDR": dev_server.address,
        "VAULT_TOKEN": dev_server.token,
        "HOME": str(tmp_path_factory.mktemp("home")),
    }

    def run_words(*words):
        out, err = io.StringIO(), io.StringIO()
        code = run(list(words), environment, Streams(io.BytesIO(), out, err), "vault")
        return code, out.getvalue(), err.getvalue()

    for mount in ("cli-root", "cli-pki"):
        assert run_words("secrets", "enable", f"-path={mount}", "pki")[0] == 0
    made = run_words("write", "cli-root/root/generate/internal", "common_name=R", "key_type=ec", "ttl=700h")
    assert made[0] == 0, made
    return run_words


def test_reissue_keeps_the_constraints_of_its_template(vault):
    for mount in ("limited-root", "limited"):
        assert vault("secrets", "enable", f"-path={mount}", "pki")[0] == 0
    assert vault("write", "limited-root/root/generate/internal", "common_name=R", "key_type=ec", "ttl=9h")[0] == 0
    root, fields = "limited-root/issuer/default", ["common_name=L", "key_type=ec", "ttl=1h", "max_path_length=0"]
    fields += ["permitted_dns_domains=shop.test", "excluded_ip_ranges=10.0.0.0/8", "excluded_uri_domains=.a.test"]
    assert vault("pki", "issue", "-issuer_name=old", root, "limited", *fields)[0] == 0
    code, out, err = vault("pki", "reissue", "-format=json", root, "limited/issuer/old", "limited")
    assert code == 0, err
    certificate = x509.load_pem_x509_certificate(json.loads(out)["data"]["certificate"].encode())
    assert extension_of(certificate, x509.BasicConstraints).path_length == 0
    assert extension_of(certificate, x509.NameConstraints) == x509.NameConstraints(
        [x509.DNSName("shop.test")],
        [x509.IPAddress(ip_network("10.0.0.0/8")), x509.UniformResourceIdentifier(".a.test")],
    )


def test_issuers_of_two_mounts(vault):
    root, one = "cli-root/issuer/default", "cli-pki/issuer/one"
    code, out, err = vault(
        "pki", "issue", "-issuer_name=one", root, "cli-pki", "common_name=One", "key_type=ec", "ttl=300h", "ou=Web"
    )
    assert (code, "one" in out) == (0, True), err
    code, out, _ = vault("pki", "verify-sign", "-format=json", root, one)
    assert (code, set(json.loads(out).values())) == (0, {True})
    code, out, _ = vault("pki", "verify-sign", "-format=json", one, root)
    assert (code, set(json.loads(out).values())) == (0, {False})

    code, out, err = vault("pki", "reissue", "-format=json", "-issuer_name=two", root, one, "cli-pki", "ttl=200h")
    assert code == 0, err
    assert json.loads(out)["data"]["issuer_name"] == "two"
    code, out, _ = vault("pki", "verify-sign", root, "cli-pki/issuer/two")
    assert "signature_match    true" in out
    code, out, _ = vault("pki", "list-intermediates", "-format=json", root, "cli-pki")
    assert list(json.loads(out).values()) == [True] * 3  # the root came along with its first intermediate


def test_wrong_words(vault):
    for words, told in (
        (("verify-sign", "cli-root", "cli-pki"), "is no issuer"),
        (("verify-sign", "cli-root/issuer/none", "cli-root/issuer/default"), "unable to find PKI issuer"),
        (("issue", "cli-root/issuer/default", "cli-pki"), "arguments"),
        (("issue", "cli-root/issuer/default", "cli-pki", "common_name"), "key=value"),
    ):
        code, _, err = vault("pki", *words)
        assert code in {1, 2}
        assert told in err


def test_what_needs_care(vault):
    code, out, _ = vault("pki", "health-check", "-format=json", "cli-root")
    found = json.loads(out)
    assert code == 4, "the root ends within a month"
    assert found["ca_validity_period"][0]["status"] == "critical"
    assert found["crl_validity_period"][0]["status"] == "ok"
    assert vault("write", "cli-root/roles/any", "allow_any_name=true")[0] == 0
    code, out, _ = vault("pki", "health-check", "cli-root")
    assert "allow_any_name" in out
    code, out, _ = vault("pki", "health-check", "-list")
    assert (code, out.splitlines()[0]) == (0, "ca_validity_period")
