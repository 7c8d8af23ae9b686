"""The OCSP responder."""

import shutil
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from support.samples.pki import HIERARCHIES

from strongroom_node.sdk.parsing.encoding import encode_base64

GOOD, REVOKED = ocsp.OCSPCertStatus.GOOD, ocsp.OCSPCertStatus.REVOKED


@pytest.fixture(params=HIERARCHIES)
def hierarchy(request):
    return request.param


@pytest.fixture
async def leaf(ca_mount):
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    data = await ca_mount.body("update", "issue/r", {"common_name": "a.test"})
    return [x509.load_pem_x509_certificate(data[field].encode()) for field in ("certificate", "issuing_ca")]


def build_ocsp_request(leaf, algorithm=None, nonce=None):
    builder = ocsp.OCSPRequestBuilder().add_certificate(*leaf, algorithm or SHA1())
    if nonce is not None:
        builder = builder.add_extension(x509.OCSPNonce(nonce), critical=False)
    return builder.build().public_bytes(Encoding.DER)


async def query_ocsp(pki, raw):
    """Send an OCSP request by POST and by GET, and return the HTTP status and the parsed response."""
    by_post = (await pki.request("update", "ocsp", body=raw, data={})).raw
    by_get = (await pki.request("read", f"ocsp/{encode_base64(raw)}")).raw
    assert (by_post.status, by_post.content_type) == (by_get.status, by_get.content_type)
    return by_post.status, ocsp.load_der_ocsp_response(by_post.body)


async def test_ocsp_reports_a_revocation_immediately(ca_mount, leaf):
    raw = build_ocsp_request(leaf, SHA256())
    status, response = await query_ocsp(ca_mount, raw)
    assert (status, response.certificate_status, response.serial_number) == (200, GOOD, leaf[0].serial_number)
    await ca_mount.request("update", "config/crl", {"auto_rebuild": True})
    await ca_mount.request("update", "revoke", {"serial_number": f"{leaf[0].serial_number:x}"})
    _, response = await query_ocsp(ca_mount, raw)
    assert response.certificate_status == REVOKED
    assert int(response.revocation_time_utc.timestamp()) == int(ca_mount.clock())


async def test_ocsp_response_is_cached_for_half_of_its_validity(ca_mount, leaf):
    raw = build_ocsp_request(leaf)
    first = (await ca_mount.request("update", "ocsp", body=raw, data={})).raw.body
    ca_mount.clock.advance(6 * 3600)
    assert (await ca_mount.request("update", "ocsp", body=raw, data={})).raw.body == first
    ca_mount.clock.advance(1)
    later = (await ca_mount.request("update", "ocsp", body=raw, data={})).raw.body
    assert ocsp.load_der_ocsp_response(later).this_update_utc > ocsp.load_der_ocsp_response(first).this_update_utc


async def test_ocsp_response_that_a_wrong_clock_dated_in_the_future_is_not_reused(ca_mount, leaf):
    for seconds in (3600, -3600):
        ca_mount.clock.advance(seconds)
        _, response = await query_ocsp(ca_mount, build_ocsp_request(leaf))
        assert response.this_update_utc.timestamp() == int(ca_mount.clock())


async def test_ocsp_response_echoes_the_nonce(ca_mount, leaf):
    for nonce in (b"1", b"2" * 16, b"3" * 128):
        _, response = await query_ocsp(ca_mount, build_ocsp_request(leaf, nonce=nonce))
        assert response.extensions.get_extension_for_class(x509.OCSPNonce).value.nonce == nonce


async def test_malformed_or_unauthorized_ocsp_request_is_rejected(ca_mount, leaf):
    malformed, unauthorized = ocsp.OCSPResponseStatus.MALFORMED_REQUEST, ocsp.OCSPResponseStatus.UNAUTHORIZED
    for raw in (
        b"nonsense",
        b"\x30",
        build_ocsp_request(leaf)[:-1],
        *(build_ocsp_request(leaf, nonce=b"x" * size) for size in (0, 129, 3000)),
    ):
        status, response = await query_ocsp(ca_mount, raw)
        assert (status, response.response_status) == (400, malformed)
    status, response = await query_ocsp(ca_mount, build_ocsp_request([leaf[0], leaf[0]]))
    assert (status, response.response_status) == (401, unauthorized), "another authority's certificate"
    serial = leaf[0].serial_number.to_bytes(20)
    status, response = await query_ocsp(ca_mount, build_ocsp_request(leaf).replace(serial, b"\x80" + serial[1:]))
    assert (status, response.response_status) == (401, unauthorized), "a negative serial number"
    assert (await ca_mount.request("read", "ocsp/!")).raw.status == 400
    await ca_mount.request("update", "config/crl", {"ocsp_disable": True})
    assert (await query_ocsp(ca_mount, build_ocsp_request(leaf)))[0] == 401


@pytest.mark.integration
@pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: answers were read by one program only")
async def test_openssl_verifies_the_ocsp_response(ca_mount, leaf, tmp_path):
    for name, certificate in zip(("leaf", "root"), leaf, strict=True):
        (tmp_path / name).write_bytes(certificate.public_bytes(Encoding.PEM))
    certificates = ["-issuer", "root", "-cert", "leaf", "-CAfile", "root", "-partial_chain"]
    run = {"cwd": tmp_path, "capture_output": True, "text": True}
    subprocess.run(["openssl", "ocsp", *certificates, "-reqout", "question"], check=True, **run)
    raw = (tmp_path / "question").read_bytes()
    (tmp_path / "answer").write_bytes((await ca_mount.request("update", "ocsp", body=raw, data={})).raw.body)
    # The fake clock is in the past, hence `-attime`.
    process = subprocess.run(
        [
            "openssl",
            "ocsp",
            *certificates,
            "-no_nonce",  # OpenSSL compares the nonce of `-reqin` instead of adding one
            "-reqin",
            "question",
            "-respin",
            "answer",
            "-attime",
            str(int(ca_mount.clock())),
        ],
        check=False,
        **run,
    )
    assert "Response verify OK" in process.stderr, process.stderr
    assert "good" in process.stdout
