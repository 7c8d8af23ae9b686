"""What is told about one certificate."""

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
async def leaf(authority):
    await authority.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    made = await authority.body("update", "issue/r", {"common_name": "a.test"})
    return [x509.load_pem_x509_certificate(made[field].encode()) for field in ("certificate", "issuing_ca")]


def question(leaf, algorithm=None, nonce=None):
    builder = ocsp.OCSPRequestBuilder().add_certificate(*leaf, algorithm or SHA1())
    if nonce is not None:
        builder = builder.add_extension(x509.OCSPNonce(nonce), critical=False)
    return builder.build().public_bytes(Encoding.DER)


async def told(pki, raw):
    """The answer to a question, which is the same by POST and by GET."""
    one = (await pki.request("update", "ocsp", body=raw, data={})).raw
    other = (await pki.request("read", f"ocsp/{encode_base64(raw)}")).raw
    assert (one.status, one.content_type) == (other.status, other.content_type)
    return one.status, ocsp.load_der_ocsp_response(one.body)


async def test_a_revocation_is_told_at_once(authority, leaf):
    raw = question(leaf, SHA256())
    status, answer = await told(authority, raw)
    assert (status, answer.certificate_status, answer.serial_number) == (200, GOOD, leaf[0].serial_number)
    await authority.request("update", "config/crl", {"auto_rebuild": True})
    await authority.request("update", "revoke", {"serial_number": f"{leaf[0].serial_number:x}"})
    _, answer = await told(authority, raw)
    assert answer.certificate_status == REVOKED
    assert int(answer.revocation_time_utc.timestamp()) == int(authority.clock())


async def test_an_answer_is_given_again_until_half_of_its_time(authority, leaf):
    raw = question(leaf)
    one = (await authority.request("update", "ocsp", body=raw, data={})).raw.body
    authority.clock.advance(6 * 3600)
    assert (await authority.request("update", "ocsp", body=raw, data={})).raw.body == one
    authority.clock.advance(1)
    later = (await authority.request("update", "ocsp", body=raw, data={})).raw.body
    assert ocsp.load_der_ocsp_response(later).this_update_utc > ocsp.load_der_ocsp_response(one).this_update_utc


async def test_a_nonce_comes_back(authority, leaf):
    for nonce in (b"1", b"2" * 16, b"3" * 128):
        _, answer = await told(authority, question(leaf, nonce=nonce))
        assert answer.extensions.get_extension_for_class(x509.OCSPNonce).value.nonce == nonce


async def test_what_cannot_be_answered(authority, leaf):
    malformed, unauthorized = ocsp.OCSPResponseStatus.MALFORMED_REQUEST, ocsp.OCSPResponseStatus.UNAUTHORIZED
    for raw in (
        b"nonsense",
        b"\x30",
        question(leaf)[:-1],
        *(question(leaf, nonce=b"x" * size) for size in (0, 129, 3000)),
    ):
        status, answer = await told(authority, raw)
        assert (status, answer.response_status) == (400, malformed)
    status, answer = await told(authority, question([leaf[0], leaf[0]]))
    assert (status, answer.response_status) == (401, unauthorized), "another authority's certificate"
    serial = leaf[0].serial_number.to_bytes(20)
    status, answer = await told(authority, question(leaf).replace(serial, b"\x80" + serial[1:]))
    assert (status, answer.response_status) == (401, unauthorized), "a negative serial number"
    assert (await authority.request("read", "ocsp/!")).raw.status == 400
    await authority.request("update", "config/crl", {"ocsp_disable": True})
    assert (await told(authority, question(leaf)))[0] == 401


@pytest.mark.integration
@pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: answers were read by one program only")
async def test_openssl_verifies_the_answer(authority, leaf, tmp_path):
    for name, certificate in zip(("leaf", "root"), leaf, strict=True):
        (tmp_path / name).write_bytes(certificate.public_bytes(Encoding.PEM))
    certificates = ["-issuer", "root", "-cert", "leaf", "-CAfile", "root", "-partial_chain"]
    run = {"cwd": tmp_path, "capture_output": True, "text": True}
    subprocess.run(["openssl", "ocsp", *certificates, "-reqout", "question"], check=True, **run)
    raw = (tmp_path / "question").read_bytes()
    (tmp_path / "answer").write_bytes((await authority.request("update", "ocsp", body=raw, data={})).raw.body)
    # The times of this test are long ago.
    done = subprocess.run(
        [
            "openssl",
            "ocsp",
            *certificates,
            "-no_nonce",  # none but that of the question, which is compared
            "-reqin",
            "question",
            "-respin",
            "answer",
            "-attime",
            str(int(authority.clock())),
        ],
        check=False,
        **run,
    )
    assert "Response verify OK" in done.stderr, done.stderr
    assert "good" in done.stdout
