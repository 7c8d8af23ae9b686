"""The `pki` commands against a real server."""

import io
import json
from ipaddress import ip_network

import pytest
from cryptography import x509
from support.samples.csrs import extension_of

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams


@pytest.fixture(scope="session")
def vault(dev_server, tmp_path_factory):
    """Return a function that runs a command and returns its exit code, stdout and stderr."""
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
    result = run_words("write", "cli-root/root/generate/internal", "common_name=R", "key_type=ec", "ttl=700h")
    assert result[0] == 0, result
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


def test_pki_commands_issue_verify_reissue_and_list_intermediates_across_two_mounts(vault):
    root, intermediate = "cli-root/issuer/default", "cli-pki/issuer/one"
    code, out, err = vault(
        "pki", "issue", "-issuer_name=one", root, "cli-pki", "common_name=One", "key_type=ec", "ttl=300h", "ou=Web"
    )
    assert (code, "one" in out) == (0, True), err
    code, out, _ = vault("pki", "verify-sign", "-format=json", root, intermediate)
    assert (code, set(json.loads(out).values())) == (0, {True})
    code, out, _ = vault("pki", "verify-sign", "-format=json", intermediate, root)
    assert (code, set(json.loads(out).values())) == (0, {False})

    code, out, err = vault(
        "pki", "reissue", "-format=json", "-issuer_name=two", root, intermediate, "cli-pki", "ttl=200h"
    )
    assert code == 0, err
    assert json.loads(out)["data"]["issuer_name"] == "two"
    code, out, _ = vault("pki", "verify-sign", root, "cli-pki/issuer/two")
    assert "signature_match    true" in out
    code, out, _ = vault("pki", "list-intermediates", "-format=json", root, "cli-pki")
    assert list(json.loads(out).values()) == [True] * 3  # the root was imported with its first intermediate


def test_invalid_arguments_are_reported(vault):
    for words, message in (
        (("verify-sign", "cli-root", "cli-pki"), "is not an issuer path"),
        (("verify-sign", "cli-root/issuer/none", "cli-root/issuer/default"), "unable to find PKI issuer"),
        (("issue", "cli-root/issuer/default", "cli-pki"), "arguments"),
        (("issue", "cli-root/issuer/default", "cli-pki", "common_name"), "key=value"),
    ):
        code, _, err = vault("pki", *words)
        assert code in {1, 2}
        assert message in err


def test_health_check_reports_an_expiring_root_and_a_permissive_role(vault):
    code, out, _ = vault("pki", "health-check", "-format=json", "cli-root")
    results = json.loads(out)
    assert code == 4, "the root ends within a month"
    assert results["ca_validity_period"][0]["status"] == "critical"
    assert results["crl_validity_period"][0]["status"] == "ok"
    assert vault("write", "cli-root/roles/any", "allow_any_name=true")[0] == 0
    code, out, _ = vault("pki", "health-check", "cli-root")
    assert "allow_any_name" in out
    code, out, _ = vault("pki", "health-check", "-list")
    assert (code, out.splitlines()[0]) == (0, "ca_validity_period")


def test_issue_uses_an_existing_key_and_list_intermediates_applies_match_flags(vault):
    root = "cli-root/issuer/default"
    assert vault("secrets", "enable", "-path=cli-keys", "pki")[0] == 0
    key_id = vault("write", "-field=key_id", "cli-keys/keys/generate/internal", "key_type=ec", "key_name=k")[1]
    for name in ("first", "second"):
        flags = ("-type=existing", f"-issuer_name={name}", "-format=json")
        code, out, err = vault("pki", "issue", *flags, root, "cli-keys", f"common_name={name}", "key_ref=k", "ttl=9h")
        assert code == 0, err
        assert json.loads(out)["data"].items() >= {"issuer_name": name, "key_id": key_id}.items()
    assert vault("pki", "issue", "-type=exported", root, "cli-keys", "common_name=x")[0] == 1

    def list_matches(parent, *flags):
        matches = json.loads(
            vault("pki", "list-intermediates", "-format=json", "-use_names", *flags, parent, "cli-keys")[1]
        )
        return matches["cli-keys/issuer/first"], matches["cli-keys/issuer/second"]

    assert list_matches(root, "-path_match") == (True, True)
    assert list_matches("cli-keys/issuer/first") == (False, False)
    lenient = [f"-{name}=false" for name in ("subject_match", "key_id_match", "direct_sign", "indirect_sign")]
    assert list_matches("cli-keys/issuer/first", *lenient) == (True, True)
    assert list_matches("cli-keys/issuer/first", *lenient, "-path_match") == (True, False)


def test_return_indicator_selects_which_findings_set_the_exit_code(vault):
    codes = {"informational": 4, "critical": 4, "permission": 0, "nonsense": 1}
    assert {name: vault("pki", "health-check", f"-return-indicator={name}", "cli-root")[0] for name in codes} == codes


def test_a_health_config_selects_checks_and_thresholds(vault, tmp_path):
    def check(config, *flags):
        (tmp_path / "health.json").write_text(json.dumps(config))
        return vault(
            "pki", "health-check", "-format=json", f"-health-config={tmp_path}/health.json", *flags, "cli-root"
        )

    thresholds = {"enabled": True, "root_expiry_critical": "1d", "root_expiry_warning": "40d"}
    code, out, err = check({"ca_validity_period": thresholds}, "-default-disabled")
    assert (code, list(json.loads(out)), err) == (3, ["ca_validity_period"], "")
    assert check({"ca_validity_period": thresholds}, "-default-disabled", "-return-indicator=critical")[0] == 0
    assert check({"too_many_certs": {"enabled": True, "count_critical": "1"}}, "-default-disabled")[0] == 4

    assert vault("write", "cli-root/roles/local", "allow_localhost=true")[0] == 0
    assert "allow_localhost=false" in check({"role_allows_localhost": {"enabled": True}}, "-default-disabled")[1]
    assert "allow_localhost=false" not in check({"role_allows_localhost": {"enabled": False}})[1]

    assert "no effect: tidy_last_run.last_run_warning" in check({"tidy_last_run": {"last_run_warning": "2d"}})[2]
    for config, message in (
        ({"hardware_backed_root": {"enabled": True}}, "hardware_backed_root is not available"),
        ({"ca_validity_period": {"root_expiry_warning": "soon"}}, "root_expiry_warning must be a duration"),
        ([], "expected a JSON object"),
    ):
        code, _, err = check(config)
        assert (code, message in err) == (1, True)
