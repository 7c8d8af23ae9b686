"""The stanza of the `pkcs11` seal. `tests/interop/test_seal_pkcs11.py` tests the seal against SoftHSM."""

from types import SimpleNamespace

import pytest
from pkcs11 import GeneralError

from strongroom_node.seals import pkcs11
from strongroom_node.seals.pkcs11.keys import _decrypt
from strongroom_node.seals.pkcs11.settings import AES_GCM, KeyReference
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed

SETTINGS = {"lib": "/nonexistent/libhsm.so", "slot": "0", "pin": "marked-pin", "key_label": "seal"}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("lib", ""),
        ("slot", ""),
        ("slot", "first"),
        ("pin", ""),
        ("key_label", ""),
        ("key_id", "xyz"),
        ("mechanism", "0x0001"),
        ("mechanism", "CKM_DES_CBC"),
        ("rsa_oaep_hash", "md5"),
        ("rsa_oaep_label", "label"),
        ("generate_key", "maybe"),
    ],
)
def test_invalid_setting_is_rejected_and_named_in_the_error(name, value):
    with pytest.raises(SealConfigInvalid, match=name):
        pkcs11.create_seal(SETTINGS | {name: value})


def test_missing_optional_dependency_is_reported_with_an_install_hint(monkeypatch):
    monkeypatch.setattr(pkcs11, "find_spec", lambda _name: None)
    with pytest.raises(SealConfigInvalid, match='optional dependency group "pkcs11"'):
        pkcs11.create_seal(SETTINGS)


async def test_a_missing_library_is_reported_without_its_path():
    reason = (await pkcs11.create_seal(SETTINGS).health()).reason
    assert "lib cannot be loaded" in reason
    assert "nonexistent" not in reason


def test_the_stored_key_reference_keeps_its_format():
    assert KeyReference.decode("1087:sha256:0a:a:b") == KeyReference("a:b", b"\n", 0x1087, "sha256")


@pytest.mark.parametrize(("is_outage", "error_type"), [(True, GeneralError), (False, UnwrapFailed)])
def test_failed_decryption_blames_the_stored_key_only_if_the_token_still_responds(is_outage, error_type):
    def fail_call(*_arguments, **_options):
        if is_outage:
            session.get_objects = fail_call
        raise GeneralError

    session = SimpleNamespace(get_objects=lambda _query: [SimpleNamespace(decrypt=fail_call)])
    with pytest.raises(error_type):
        _decrypt(session, KeyReference("seal", b"", AES_GCM, "sha256"), bytes(60))
