"""PKCS #12 and JKS responses. `tests/interop/test_keystores.py` opens them with `keytool` and OpenSSL."""

import base64

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.samples.csrs import build_csr
from support.samples.keystores import PASSWORD_FIELDS, open_keystore
from support.samples.lax_der import CA_VARIANTS, CSR_VARIANTS, KEY, build_ca, build_lax_csr

from strongroom_node.engines.pki.x509.keypair import encode_key_pem
from strongroom_node.sdk.errors import BadRequest

ROLE = {"allow_any_name": True, "key_type": "any", "ttl": "1h"}
REQUEST = {"common_name": "a.test", "key_type": "ec", "ttl": "1h", "csr": build_csr("a.test")}
ISSUE_PATHS = ["issue/r", "issuer/default/issue/r"]
SIGN_PATHS = [
    *(prefix + path for prefix in ("", "issuer/default/") for path in ("sign/r", "sign-verbatim", "sign-verbatim/r")),
    "root/sign-intermediate",
    "issuer/default/sign-intermediate",
]
ROOT_PATHS = ["root/generate", "root/rotate", "issuers/generate/root"]
PBMAC1 = bytes.fromhex("06092a864886f70d01050e")

each_format = pytest.mark.parametrize("output_format", PASSWORD_FIELDS)


@pytest.fixture
def hierarchy():
    return "intermediate"


@pytest.fixture
async def mount(ca_mount):
    await ca_mount.request("update", "roles/r", ROLE)
    return ca_mount


async def request_keystore(mount, path, output_format, password="changeit", **fields):
    data = await mount.body("update", path, {**REQUEST, "format": output_format, **fields})
    return data, open_keystore(output_format, base64.b64decode(data["certificate"], validate=True), password)


async def read_certificate(mount, data):
    return load_certificate((await mount.body("read", f"cert/{data['serial_number']}"))["certificate"])


def load_certificate(text):
    return x509.load_pem_x509_certificate(text.encode())


def list_names(keystore):
    return [certificate.subject.rfc4514_string() for certificate in keystore.certificates]


async def assert_rejected_without_a_write(mount, path, fields, message):
    before = list(mount.view.walk())
    with pytest.raises(BadRequest, match=message) as error:
        await mount.request("update", path, {**REQUEST, **fields})
    assert list(mount.view.walk()) == before
    assert "MARKED" not in str(error.value)


@each_format
@pytest.mark.parametrize("path", ISSUE_PATHS)
@pytest.mark.parametrize(("key_type", "key_format"), [("ec", "der"), ("ec", "pkcs8"), ("ed25519", "der")])
async def test_issued_keystore_has_the_key_and_the_chain_and_other_fields_stay_pem(
    mount, output_format, path, key_type, key_format
):
    data, keystore = await request_keystore(
        mount, path, output_format, key_type=key_type, private_key_format=key_format
    )
    assert keystore.certificates == [await read_certificate(mount, data), *map(load_certificate, data["ca_chain"])]
    assert keystore.certificates[1] == load_certificate(data["issuing_ca"])
    assert keystore.key.public_key() == keystore.certificates[0].public_key()
    assert keystore.key.public_key() == load_pem_private_key(data["private_key"].encode(), None).public_key()
    assert ("BEGIN EC" in data["private_key"]) == ((key_type, key_format) == ("ec", "der"))
    assert keystore.aliases == ["1"]


@each_format
@pytest.mark.parametrize("path", SIGN_PATHS)
async def test_signed_csr_is_returned_as_a_trust_store(mount, output_format, path):
    data, keystore = await request_keystore(mount, path, output_format, jks_private_key_alias="unused")
    assert list_names(keystore) == ["CN=a.test", "CN=Test Intermediate", "CN=Parent Root"]
    assert (keystore.key, keystore.aliases) == (None, ["1", "2", "3"])
    assert all(map(load_certificate, data["ca_chain"]))


@each_format
async def test_remove_roots_from_chain_applies_to_the_keystore(mount, output_format):
    _, keystore = await request_keystore(mount, "issue/r", output_format, remove_roots_from_chain=True)
    assert list_names(keystore) == ["CN=a.test", "CN=Test Intermediate"]


@each_format
@pytest.mark.parametrize("path", ROOT_PATHS)
@pytest.mark.parametrize("source", ["internal", "existing", "exported"])
async def test_keystore_of_a_root_has_its_key_only_if_the_path_exports_it(mount, output_format, path, source):
    data, keystore = await request_keystore(mount, f"{path}/{source}", output_format, exported="exported")
    assert keystore.certificates == [load_certificate(data["issuing_ca"])]
    assert (keystore.key is not None) == ("private_key" in data) == (source == "exported")


@each_format
@pytest.mark.parametrize("password", ["x", "pässwörd 🔑", "🔑" * 255])
async def test_keystore_opens_only_with_its_password(mount, output_format, password):
    fields = {PASSWORD_FIELDS[output_format]: password}
    await request_keystore(mount, "issue/r", output_format, password, **fields)
    with pytest.raises(ValueError, match="Invalid password"):
        await request_keystore(mount, "issue/r", output_format, **fields)


@pytest.mark.parametrize("path", ["issue/r", "sign/r", "root/sign-intermediate", "root/generate/internal"])
async def test_only_a_pkcs12_password_that_java_rejects_causes_a_warning(mount, path):
    for output_format, password, count in (
        ("pkcs12_bundle", "MARKEDä", 1),
        ("pkcs12_bundle", "MARKED\t", 1),
        ("pkcs12_bundle", "MARKED ~", 0),
        ("jks_bundle", "MARKEDä", 0),
    ):
        fields = {**REQUEST, "format": output_format, PASSWORD_FIELDS[output_format]: password}
        warnings = " ".join((await mount.request("update", path, fields)).warnings)
        assert warnings.count("Java 21 and earlier") == count
        assert "MARKED" not in warnings


@each_format
async def test_null_options_mean_the_defaults(mount, output_format):
    fields = dict.fromkeys([*PASSWORD_FIELDS.values(), "pkcs12_encoder", "jks_private_key_alias"])
    _, keystore = await request_keystore(mount, "issue/r", output_format, **fields)
    assert keystore.aliases == ["1"]


@pytest.mark.parametrize("path", ["issue/r", "sign/r"])
@pytest.mark.parametrize("encoder", [None, "modern2023", "modern2026"])
async def test_only_modern2026_uses_pbmac1(mount, path, encoder):
    data, _ = await request_keystore(mount, path, "pkcs12_bundle", pkcs12_encoder=encoder)
    assert (PBMAC1 in base64.b64decode(data["certificate"])) == (encoder == "modern2026")


@pytest.mark.parametrize(("alias", "stored"), [("Server", "server"), ("Ü🔑", "ü🔑"), ("", "1")])
async def test_jks_alias_is_stored_in_lower_case(mount, alias, stored):
    _, keystore = await request_keystore(mount, "issue/r", "jks_bundle", jks_private_key_alias=alias)
    assert keystore.aliases == [stored]


@pytest.mark.parametrize("path", ["issue/r", "sign/r", "root/sign-intermediate", "root/generate/exported"])
@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"format": "pkcs12"}, '"pkcs12_bundle" or "jks_bundle"'),
        ({"pkcs12_encoder": "legacy"}, 'invalid "pkcs12_encoder"'),
        ({"pkcs12_password": ""}, "must not be empty"),
        ({"pkcs12_password": "MARKED\0"}, "NUL"),
        ({"pkcs12_password": "MARKED\n"}, "line break"),
        ({"format": "jks_bundle", "jks_password": "MARKED\r"}, "line break"),
        ({"pkcs12_password": "MARKED".ljust(256)}, "limit of 255"),
        ({"format": "jks_bundle", "jks_password": "MARKED\ud800"}, "UTF-8"),
        ({"format": "jks_bundle", "jks_private_key_alias": "a\0"}, "NUL"),
        ({"format": "jks_bundle", "jks_private_key_alias": "a" * 256}, "limit of 255"),
    ],
)
async def test_invalid_option_is_rejected_before_signing(mount, monkeypatch, path, fields, message):
    monkeypatch.setattr(type(mount.engine), "run_steps", None)
    await assert_rejected_without_a_write(mount, path, {"format": "pkcs12_bundle", **fields}, message)


@pytest.mark.parametrize("output_format", ["pem", "jks_bundle"])
async def test_options_of_another_format_are_ignored(mount, output_format):
    fields = {"format": output_format, "pkcs12_password": "", "pkcs12_encoder": ""}
    assert await mount.body("update", "issue/r", {**REQUEST, **fields})


@each_format
@pytest.mark.parametrize(
    "path", ["intermediate/generate/exported", "issuers/generate/intermediate/internal", "intermediate/cross-sign"]
)
async def test_csr_cannot_be_returned_as_a_keystore(mount, output_format, path):
    await assert_rejected_without_a_write(mount, path, {"format": output_format}, 'or "pem_bundle"')


@pytest.mark.parametrize("path", ["issue/r", "root/generate/exported"])
async def test_mldsa_key_fits_jks_but_not_pkcs12(mount, path):
    fields = {"format": "pkcs12_bundle", "key_type": "mldsa"}
    await assert_rejected_without_a_write(mount, path, fields, "only RSA, EC and Ed25519")
    _, keystore = await request_keystore(mount, path, "jks_bundle", key_type="mldsa")
    assert keystore.key.public_key() == keystore.certificates[0].public_key()


@each_format
async def test_mldsa_ca_fits_both_formats_without_its_key(pki, output_format):
    _, root = await request_keystore(pki, "root/generate/internal", output_format, key_type="mldsa", ttl="9h")
    await pki.request("update", "roles/r", ROLE)
    _, keystore = await request_keystore(pki, "issue/r", output_format)
    assert keystore.certificates[1:] == root.certificates


@pytest.mark.parametrize("path", ["issue/r", "root/sign-intermediate"])
async def test_ca_that_is_not_strict_der_fits_jks_but_not_pkcs12(pki, path):
    bundle = f"{build_ca(**CA_VARIANTS['explicit critical FALSE'])}\n{encode_key_pem(KEY, 'pkcs8')}"
    await pki.request("update", "config/ca", {"pem_bundle": bundle})
    await pki.request("update", "roles/r", ROLE)
    await assert_rejected_without_a_write(pki, path, {"format": "pkcs12_bundle"}, "strict DER")
    assert await pki.body("update", path, {**REQUEST, "format": "jks_bundle"})


@pytest.mark.parametrize("variant", CSR_VARIANTS)
async def test_unusual_csr_gets_a_pkcs12_file_or_400(mount, variant):
    fields = {"csr": build_lax_csr(**CSR_VARIANTS[variant]), "format": "pkcs12_bundle"}
    try:
        await mount.request("update", "sign-verbatim/r", fields)
    except BadRequest:
        await assert_rejected_without_a_write(mount, "sign-verbatim/r", fields, "strict DER")


async def test_every_password_field_is_secret(pki):
    fields = [field for path in pki.table.paths for name, field in path.fields.items() if name.endswith("_password")]
    assert {field.secret for field in fields} == {True}
