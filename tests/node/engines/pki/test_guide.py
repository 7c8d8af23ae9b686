"""Vault's usual commands for a root and an intermediate CA, run in one shell with our binary as `vault`."""

import shutil
import subprocess
import sys

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from support.servers.server import BINARY, clean_environment, running_dev

COMMANDS = r"""
vault secrets enable pki
vault secrets tune -max-lease-ttl=87600h pki
vault write -field=certificate pki/root/generate/internal \
    common_name="Example.com Root CA" \
    ttl=87600h > CA_cert.crt
vault write pki/config/urls \
    issuing_certificates="http://vault.example.com:8200/v1/pki/ca" \
    crl_distribution_points="http://vault.example.com:8200/v1/pki/crl"
vault secrets enable -path=pki_int pki
vault secrets tune -max-lease-ttl=43800h pki_int
vault write -format=json pki_int/intermediate/generate/internal \
    common_name="Example.com Intermediate Authority" \
    | jq -r '.data.csr' > pki_intermediate.csr
vault write -format=json pki/root/sign-intermediate csr=@pki_intermediate.csr \
    format=pem_bundle ttl="43800h" \
    | jq -r '.data.certificate' > intermediate.cert.pem
vault write pki_int/intermediate/set-signed certificate=@intermediate.cert.pem
vault write pki_int/roles/developer \
    allowed_domains="example.com" \
    allow_subdomains=true \
    max_ttl="720h"
vault write pki_int/issue/developer common_name="app.example.com" ttl="24h"
"""
# A minimal replacement for jq, used if it is not installed.
JQ = f"""#!{sys.executable}
import json, sys
found = json.load(sys.stdin)
for name in sys.argv[-1].strip(".").split("."):
    found = found[name]
print(found)
"""


@pytest.mark.integration
@pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: the chain was not verified")
def test_vault_commands_build_a_chain_that_openssl_verifies(tmp_path):
    tools, work = tmp_path / "tools", tmp_path / "work"
    tools.mkdir()
    work.mkdir()
    (tools / "vault").symlink_to(BINARY)
    if shutil.which("jq") is None:
        (tools / "jq").write_text(JQ)
        (tools / "jq").chmod(0o755)
    with running_dev() as server:
        environment = clean_environment(work, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
        environment["PATH"] = f"{tools}:{environment['PATH']}"
        process = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", COMMANDS],
            cwd=work,
            check=False,
            env=environment,
            capture_output=True,
            text=True,
            timeout=200,
        )
    assert process.returncode == 0, process.stdout + process.stderr
    output = process.stdout
    for message in (
        "Success! Enabled the pki secrets engine at: pki/",
        "Success! Tuned the secrets engine at: pki/",
        "Success! Enabled the pki secrets engine at: pki_int/",
        "Success! Tuned the secrets engine at: pki_int/",
        "http://vault.example.com:8200/v1/pki/crl",
        "imported_issuers",
        "max_ttl",
        "private_key_type",
    ):
        assert message in output

    (root,) = x509.load_pem_x509_certificates((work / "CA_cert.crt").read_bytes())
    assert (work / "CA_cert.crt").read_text().strip().startswith("-----BEGIN CERTIFICATE-----")
    assert root.public_key().key_size == 2048
    assert (root.not_valid_after_utc - root.not_valid_before_utc).days == 3650

    intermediate, parent = x509.load_pem_x509_certificates((work / "intermediate.cert.pem").read_bytes())
    assert parent == root
    assert intermediate.subject.rfc4514_string() == "CN=Example.com Intermediate Authority"
    distribution_points = intermediate.extensions.get_extension_for_class(x509.CRLDistributionPoints).value
    assert distribution_points[0].full_name[0].value == "http://vault.example.com:8200/v1/pki/crl"

    last = output[output.index("ca_chain") :]
    leaf = next(
        certificate
        for certificate in x509.load_pem_x509_certificates(_extract_certificates(last))
        if certificate.subject.rfc4514_string() == "CN=app.example.com"
    )
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).total_seconds() == 24 * 3600 + 30
    (work / "leaf.pem").write_text(leaf.public_bytes(Encoding.PEM).decode())
    verified = subprocess.run(
        [
            "openssl",
            "verify",
            "-x509_strict",
            "-CAfile",
            "CA_cert.crt",
            "-untrusted",
            "intermediate.cert.pem",
            "leaf.pem",
        ],
        cwd=work,
        check=False,
        capture_output=True,
        text=True,
    )
    assert verified.stdout.strip() == "leaf.pem: OK", verified.stderr


def _extract_certificates(table):
    """Return the PEM blocks of a CLI table, without its first column and list brackets."""
    lines = (
        line.split()[-1] if "-----" not in line else line[line.index("-----") :]
        for line in table.splitlines()
        if line.strip()
    )
    return "\n".join(line.strip("[],") for line in lines).encode()
