"""A certificate that is revoked on one node is reported as revoked by the next query to any other node.

`STRONGROOM_CERTIFICATES` and `STRONGROOM_QUESTIONS` set the numbers of certificates and OCSP requests.
"""

import json
import os
import secrets
import urllib.request
from pathlib import Path
from urllib.parse import quote

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from support.harness.clusters.cluster import SHAMIR, running_cluster
from support.servers.server import running_dev

from strongroom_node.sdk.parsing.encoding import encode_base64

pytestmark = pytest.mark.slow

CERTIFICATES = int(os.environ.get("STRONGROOM_CERTIFICATES", "30"))
QUESTIONS = int(os.environ.get("STRONGROOM_QUESTIONS", "100"))


def fetched(url: str, body: bytes | None = None) -> bytes:
    request = urllib.request.Request(url, body, {"Content-Type": "application/ocsp-request"} if body else {})
    with urllib.request.urlopen(request, timeout=60) as response:
        return response.read()


def status_of(address: str, raw: bytes) -> ocsp.OCSPCertStatus:
    """Return the OCSP status, which must be equal for every encoding of the request. Base64 may contain `//`."""
    text = encode_base64(raw)
    answers = {
        fetched(f"{address}/v1/pki/ocsp", raw),
        fetched(f"{address}/v1/pki/ocsp/{text}"),
        fetched(f"{address}/v1/pki/ocsp/{quote(text, safe='')}"),
    }
    statuses = {ocsp.load_der_ocsp_response(each).certificate_status for each in answers}
    assert len(statuses) == 1
    return statuses.pop()


@pytest.mark.timeout(180 + CERTIFICATES)
def test_a_revocation_is_visible_on_every_node(tmp_path: Path) -> None:
    with running_cluster(tmp_path, seal=SHAMIR, plan=(1, 1)) as cluster:
        nodes = list(cluster)

        def write(number: int, path: str, **fields: object) -> dict[str, str]:
            return cluster.root(nodes[number % len(nodes)], "POST", path, fields).data

        cluster.root(nodes[0], "POST", "sys/mounts/pki", {"type": "pki"})
        root = write(1, "pki/root/generate/internal", common_name="R", key_type="ec", ttl="700h")
        issuer = x509.load_pem_x509_certificate(root["certificate"].encode())
        write(2, "pki/roles/r", allow_any_name=True, key_type="ec", ttl="24h")
        revoked = set()
        for number in range(CERTIFICATES):
            issued = write(number, "pki/issue/r", common_name=f"{number}.test")
            leaf = x509.load_pem_x509_certificate(issued["certificate"].encode())
            question = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, SHA256()).build()
            raw = question.public_bytes(Encoding.DER)
            other = nodes[(number + 1) % len(nodes)].address
            statuses = [status_of(other, raw)]
            write(number, "pki/revoke", serial_number=issued["serial_number"])
            statuses.append(status_of(other, raw))
            assert statuses == [ocsp.OCSPCertStatus.GOOD, ocsp.OCSPCertStatus.REVOKED]
            revoked.add(leaf.serial_number)
            crl = x509.load_der_x509_crl(fetched(f"{other}/v1/pki/crl"))
            assert {each.serial_number for each in crl} == revoked


@pytest.mark.timeout(180 + QUESTIONS)
def test_ocsp_get_request_works_with_any_base64_characters() -> None:
    with running_dev() as server:

        def write(path: str, **fields: object) -> bytes:
            body, headers = json.dumps(fields).encode(), {"X-Vault-Token": server.token}
            request = urllib.request.Request(f"{server.address}/v1/{path}", body, headers, method="POST")
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.read()

        write("sys/mounts/pki", type="pki")
        write("pki/root/generate/internal", common_name="R", key_type="ec", ttl="700h")
        issuer = x509.load_der_x509_certificate(fetched(f"{server.address}/v1/pki/ca"))
        known = ocsp.OCSPRequestBuilder().add_certificate(issuer, issuer, SHA256()).build()
        slashes = 0
        for _ in range(QUESTIONS):
            serial = secrets.randbits(159)
            builder = ocsp.OCSPRequestBuilder().add_certificate_by_hash(
                known.issuer_name_hash, known.issuer_key_hash, serial, SHA256()
            )
            raw = builder.build().public_bytes(Encoding.DER)
            slashes += "//" in encode_base64(raw)
            assert status_of(server.address, raw) is ocsp.OCSPCertStatus.GOOD
        print(f"{QUESTIONS} questions, {slashes} of them with //")
