"""Certificates from user input: with non-ASCII comments, corrupt, with unknown features, or absent."""

import ssl

import pytest
import trustme
from cryptography import x509
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.samples.certificates import SampleCA, build_unknown_extension

from strongroom_node.auth.aws import ENGINE as AWS
from strongroom_node.auth.kubernetes.account import load_public_key
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.plugins.tls import build_client_context
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk.crypto.certificates import encode_pem, read_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.jws import load_pem_key
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.web import create_tls_context

USERS = {
    "web": create_tls_context,
    "ldap": lambda pem: Settings(certificate=pem).tls(),
    "database": lambda pem: build_client_context("verify-full", TLSFiles(ca_certificates=pem)),
    "join": lambda pem: JoinTarget("https://127.0.0.1:1", ca_certificate=pem).create_tls_context(),
}


@pytest.fixture(params=USERS.values(), ids=USERS)
def trusted_by(request):
    return request.param


def test_pem_with_non_ascii_comments_is_accepted(trusted_by):
    context = trusted_by(f"# Behörde \N{SNOWMAN}\n{trustme.CA().cert_pem.bytes().decode()}")
    assert isinstance(context, ssl.SSLContext)
    assert len(context.get_ca_certs()) == 1


def test_concatenated_pem_files_with_byte_order_marks_are_all_trusted(trusted_by):
    context = trusted_by("".join(f"\ufeff{trustme.CA().cert_pem.bytes().decode()}" for _ in range(2)))
    assert len(context.get_ca_certs()) == 2


@pytest.mark.parametrize(
    "text", ["nonsense", "\x1fñ½\x85", "-----BEGIN CERTIFICATE-----\nñ\n-----END CERTIFICATE-----"]
)
def test_text_without_a_certificate_is_rejected(trusted_by, text):
    with pytest.raises((ValueError, BadRequest)):
        trusted_by(text)


CURVE = bytes.fromhex("06082a8648ce3d030107")
VERSION = (b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x07")
UNKNOWN_CURVE = (CURVE, CURVE[:-1] + b"\x55")
WRONG_POINT = (b"\x03\x42\x00\x04", b"\x03\x42\x00\x05")
EXTENSION_TWICE = (b"\x55\x1d\x63", b"\x55\x1d\x0e")


def build_corrupt_certificate(corruption):
    """Return a certificate with a defect for which the library raises a specific exception."""
    der = SampleCA().issue(extensions=[build_unknown_extension("2.5.29.99", "x")]).der
    assert der.count(corruption[0]) == 1
    return encode_pem("CERTIFICATE", der.replace(*corruption))


@pytest.mark.parametrize("load", [load_pem_key, load_public_key])
@pytest.mark.parametrize("corruption", [VERSION, UNKNOWN_CURVE, WRONG_POINT])
def test_unparsable_key_is_rejected(load, corruption):
    with pytest.raises(ValueError, match="no key"):
        load(build_corrupt_certificate(corruption))


@pytest.mark.parametrize("corruption", [VERSION, EXTENSION_TWICE])
def test_unparsable_certificate_is_rejected(corruption):
    with pytest.raises(ValueError, match="no certificate"):
        read_certificates(build_corrupt_certificate(corruption))


def test_certificate_with_an_unknown_tls_feature_is_rejected():
    feature = x509.UnrecognizedExtension(x509.TLSFeature.oid, bytes.fromhex("3003020101"))
    with pytest.raises(ValueError, match="no certificate"):
        read_certificates(SampleCA().issue(extensions=[(feature, False)]).pem)


@pytest.mark.parametrize("corruption", [VERSION, UNKNOWN_CURVE, WRONG_POINT])
async def test_unparsable_aws_certificate_is_rejected(corruption):
    clock = FakeClock()
    store = await open_memory(clock)
    mount = Mounted(store, AWS, build_mount("aws", is_auth=True), clock)
    encoded = encode_base64(build_corrupt_certificate(corruption).encode())
    with pytest.raises(BadRequest, match="must be a PEM certificate, optionally base64-encoded"):
        await mount.request("update", "config/certificate/a", {"aws_public_cert": encoded})
    await store.close()
