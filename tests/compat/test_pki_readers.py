"""Third-party software parses the certificates of random roles, their CRL and their OCSP responses.

openssl always runs. `STRONGROOM_LINT` names the program of `pki_lint/` (Go's verifier and zlint), and
`STRONGROOM_PKILINT` the directory with pkilint's programs. `STRONGROOM_CERTIFICATES` sets the number of certificates.
"""

import os
import random
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.pki import ENGINE
from strongroom_node.sdk.crypto.certificates import encode_der

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

CERTIFICATES = int(os.environ.get("STRONGROOM_CERTIFICATES", "100"))
LINT = os.environ.get("STRONGROOM_LINT")
PKILINT = os.environ.get("STRONGROOM_PKILINT")
PKILINT_SHARE = 50  # only every nth, because each takes a second
KNOWN = {
    "e_key_usage_and_extended_key_usage_inconsistent",
    "pkix.key_usage_value_prohibited_for_ec",
    "pkix.key_usage_value_prohibited_for_edwards_curve",
    "pkix.invalid_domain_name_syntax",
    "pkix.invalid_uri_syntax",
    "pkix.rdn_contains_duplicate_attribute_types",
}
"""The first three follow from Vault's default key usages, and OpenBao's certificates have them too.

pkilint also rejects wildcard host names and `spiffe://` URIs, which the requests contain on purpose. And it rejects
several organizations in one RDN, which is how Vault encodes them: `interop/test_pki_contents.py` compares the subjects.
"""

USAGES = ("DigitalSignature", "ContentCommitment", "KeyEncipherment", "DataEncipherment", "KeyAgreement")
KEYS = (("ec", 256), ("ec", 256), ("ec", 384), ("ec", 521), ("ed25519", 0))


def some(source: random.Random, values: tuple[str, ...]) -> list[str]:
    return [value for value in values if source.random() < 0.4]


def random_role(source: random.Random) -> dict[str, object]:
    kind, bits = ("rsa", 2048) if source.random() < 0.02 else source.choice(KEYS)
    return {
        "allow_any_name": True,
        "cn_validations": "disabled",
        "allowed_uri_sans": "*",
        "allowed_other_sans": "*",
        "allowed_user_ids": "*",
        "allowed_serial_numbers": "*",
        "basic_constraints_valid_for_non_ca": source.random() < 0.5,
        "client_flag": source.random() < 0.7,
        "code_signing_flag": source.random() < 0.2,
        "country": some(source, ("DE", "FR")),
        "key_bits": bits,
        "key_type": kind,
        "key_usage": some(source, USAGES) or ["DigitalSignature"],
        "organization": some(source, ("Example, Inc.", "Müller & Söhne")),
        "policy_identifiers": some(source, ("1.3.6.1.4.1.99999.1", "2.5.29.32.0")),
        "require_cn": False,
        "ttl": "24h",
    }


def random_names(source: random.Random) -> dict[str, object]:
    wanted = {
        "common_name": source.choice(("a.example.com", "*.example.com", "bücher.example.com", "A Person")),
        "alt_names": ",".join(some(source, ("b.example.com", "x@example.com", "c.example.com"))),
        "ip_sans": some(source, ("10.0.0.1", "2001:db8::1")),
        "uri_sans": some(source, ("spiffe://example.com/app", "https://example.com/?q=1")),
        "other_sans": ",".join(some(source, ("1.3.6.1.4.1.311.20.2.3;UTF8:x@example.com",))),
        "user_ids": some(source, ("u1",)),
        "serial_number": source.choice(("", "SN 17")),
    }
    return {name: value for name, value in wanted.items() if value}


async def make(folder: Path) -> None:
    """Issue and revoke certificates, and write all results in DER."""
    source, clock = random.Random(17), FakeClock(int(time.time()))
    store = await open_memory(clock)
    pki = Mounted(store, ENGINE, build_mount("pki"), clock)
    await pki.request("update", "root/generate/internal", {"common_name": "R", "key_type": "ec", "ttl": "700h"})
    issuer = x509.load_der_x509_certificate((await pki.request("read", "ca")).raw.body)
    for number in range(CERTIFICATES):
        await pki.request("update", "roles/r", random_role(source))
        issued = await pki.body("update", "issue/r", random_names(source))
        leaf = x509.load_pem_x509_certificate(issued["certificate"].encode())
        if number % 3 == 0:
            await pki.request("update", "revoke", {"serial_number": issued["serial_number"]})
        (folder / f"leaf-{number}.der").write_bytes(encode_der(leaf))
        question = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256()).build()
        response = await pki.request("update", "ocsp", body=question.public_bytes(Encoding.DER), data={})
        (folder / f"ocsp-{number}.der").write_bytes(response.raw.body)
    (folder / "root.der").write_bytes(encode_der(issuer))
    (folder / "list.der").write_bytes((await pki.request("read", "crl")).raw.body)
    await store.close()


def run(*command: str | Path, fails: bool = False) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert fails or done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return done.stdout + done.stderr


async def test_other_x509_implementations_accept_certificates_and_crls(tmp_path):
    await make(tmp_path)
    leaves = sorted(tmp_path.glob("leaf-*.der"), key=lambda path: int(path.stem[5:]))
    root, crl = tmp_path / "root.pem", tmp_path / "list.pem"
    run("openssl", "x509", "-inform", "DER", "-in", tmp_path / "root.der", "-out", root)
    run("openssl", "crl", "-inform", "DER", "-in", tmp_path / "list.der", "-out", crl)
    options = ("-x509_strict", "-crl_check", "-CAfile", root, "-CRLfile", crl)
    output = run("openssl", "verify", *options, *leaves, fails=True)
    assert output.count(": OK") == len(leaves) - len(leaves[::3]), output[:2000]
    assert output.count("certificate revoked") == len(leaves[::3]), output[:2000]
    findings: set[str] = set()
    if LINT:
        output = run(LINT, tmp_path)
        assert output.startswith(f"{len(leaves)} certificates, {len(leaves[::3])} revoked\n")
        findings |= {line.split()[0] for line in output.splitlines()[1:]}
    if PKILINT:
        folder = Path(PKILINT)
        commands = [(folder / "lint_pkix_cert", "lint", path) for path in leaves[::PKILINT_SHARE]]
        commands += [(folder / "lint_crl", "lint", "--type", "crl", "--profile", "PKIX", tmp_path / "list.der")]
        for command in commands:
            output = run(*command, "-f", "CSV", "-s", "WARNING", fails=True)
            findings |= {line.split(",")[3] for line in output.splitlines()[1:] if line.count(",") >= 3}
    print(f"{len(leaves)} certificates; findings: {sorted(findings)}")
    assert findings <= KNOWN
    assert shutil.which("openssl")
