"""Errors for a file name, or the wrong kind of file, in a PEM field."""

import pytest
from support.samples.certificates import SampleCA
from support.samples.csrs import build_csr

from strongroom_node.sdk.errors import BadRequest

OTHER, CSR = SampleCA(), build_csr()
CSR_FIELDS = [("sign/r", "csr"), ("sign-verbatim", "csr"), ("root/sign-intermediate", "csr")]
CERTIFICATE_FIELDS = [("root/sign-self-issued", "certificate"), ("revoke", "certificate")]
BUNDLE_FIELDS = [("intermediate/set-signed", "certificate"), ("config/ca", "pem_bundle")]
KEY_FIELDS = [("keys/import", "pem_bundle"), ("revoke-with-key", "private_key")]
CRL_FIELDS = [("issuer/default/resign-crls", "crls")]
ALL_FIELDS = CSR_FIELDS + CERTIFICATE_FIELDS + BUNDLE_FIELDS + KEY_FIELDS + CRL_FIELDS


@pytest.fixture
async def error_for(ca_mount):
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    serial = (await ca_mount.body("update", "issue/r", {"common_name": "a.test"}))["serial_number"]

    async def send(path, field, value):
        others = {"serial_number": serial} if field == "private_key" else {"crl_number": 1}
        with pytest.raises(BadRequest) as error:
            await ca_mount.request("update", path, {field: value, **others})
        message = " ".join(error.value.messages)
        assert value[-60:-30] not in message or len(value) < 60, "the value may be a secret"
        return message

    return send


@pytest.mark.parametrize(("path", "field"), ALL_FIELDS)
async def test_file_name_in_place_of_pem_gets_a_hint(error_for, path, field):
    for name in ("app.csr", "/etc/ssl/request", "/long" * 20 + ".pem"):
        assert f"with the CLI as {field}=@FILE" in await error_for(path, field, name)


@pytest.mark.parametrize(
    ("fields", "value", "message"),
    [
        (CSR_FIELDS, OTHER.key_pem, "csr holds a private key, not a CSR"),
        (CSR_FIELDS, OTHER.pem, "csr holds a certificate, not a CSR"),
        (CSR_FIELDS, CSR.replace("\n", "\\n"), "instead of line breaks"),
        (CSR_FIELDS, CSR[:200], "truncated"),
        (CERTIFICATE_FIELDS, CSR, "certificate holds a CSR, not a certificate"),
        (CERTIFICATE_FIELDS, OTHER.key_pem, "certificate holds a private key, not a certificate"),
        (BUNDLE_FIELDS, CSR, "neither a certificate nor a private key: a CSR"),
        (KEY_FIELDS, OTHER.pem, "holds a certificate, not a private key"),
        (KEY_FIELDS + BUNDLE_FIELDS, OTHER.pem.replace("CERTIFICATE", "ENCRYPTED PRIVATE KEY"), "password"),
        (CRL_FIELDS, OTHER.pem, "crls holds a certificate, not a CRL"),
    ],
    ids=range(10),
)
async def test_wrong_pem_type_is_reported(error_for, fields, value, message):
    for path, field in fields:
        assert message in await error_for(path, field, value)


async def test_csr_is_accepted_after_its_key_and_with_any_label(ca_mount):
    for text in (f"{OTHER.key_pem}\n{CSR}", *(CSR.replace("CERTIFICATE REQUEST", label) for label in ("CSR", "REQ"))):
        assert await ca_mount.body("update", "sign-verbatim", {"csr": text, "ttl": "1h"})
