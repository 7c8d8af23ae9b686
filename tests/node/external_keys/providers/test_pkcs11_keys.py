"""Which key of a token is used, and how. `tests/interop/test_external_keys.py` has a real token."""

from types import SimpleNamespace

import pkcs11
import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from pkcs11 import Mechanism
from pkcs11.util.ec import encode_named_curve_parameters
from support.suites.external_key_suite import generate_key

from strongroom_node.external_keys.providers.pkcs11 import _decode_public_key, _find_key, _run_operation
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable


@pytest.mark.parametrize(
    ("label", "error_type", "message"),
    [("", BadRequest, "must set one of"), ("ca", ObjectUnusable, "more than one key")],
)
def test_key_that_its_settings_do_not_identify_is_not_used(label, error_type, message):
    session = SimpleNamespace(get_objects=lambda _query: [object()])
    with pytest.raises(error_type, match=message):
        _find_key(session, {"label": label, "id": ""})


def test_key_is_used_only_with_its_configured_mechanism():
    key = SimpleNamespace(sign=lambda *_arguments, **_options: b"signature")
    settings = {"mechanism": "CKM_RSA_PKCS_PSS"}
    assert _run_operation(key, "sign", settings, b"", Mechanism.RSA_PKCS_PSS, None) == b"signature"
    with pytest.raises(BadRequest, match="restricted to another mechanism"):
        _run_operation(key, "sign", settings, b"", Mechanism.RSA_PKCS, None)


@pytest.mark.parametrize("error", [pkcs11.EncryptedDataInvalid, pkcs11.EncryptedDataLenRange])
def test_decryption_errors_are_indistinguishable(error):
    def decrypt(*_arguments, **_options):
        raise error

    with pytest.raises(BadRequest, match=r"^the ciphertext was not encrypted with this key, or was modified$"):
        _run_operation(SimpleNamespace(decrypt=decrypt), "decrypt", {"mechanism": ""}, b"", Mechanism.AES_GCM, None)


@pytest.mark.parametrize("kind", ["p256", "p384", "p521"])
def test_point_without_an_octet_string_is_decoded(kind):
    class KeyObject(dict):
        key_type = pkcs11.KeyType.EC

    public_key = generate_key(kind).public_key()
    attributes = {
        pkcs11.Attribute.EC_PARAMS: encode_named_curve_parameters(public_key.curve.name),
        pkcs11.Attribute.EC_POINT: public_key.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint),
    }
    assert _decode_public_key(KeyObject(attributes)) == public_key
