"""`env://`, `file://` and `string://` in the credentials of seals."""

import pytest

from strongroom_node.seals.awskms import settings as awskms
from strongroom_node.seals.references import FILE_BYTES_MAX
from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.static import read_key
from strongroom_node.seals.transit import settings as transit
from strongroom_storage.seal.errors import SealConfigInvalid

TRANSIT = {"address": "https://127.0.0.1:1", "mount_path": "transit", "key_name": "k"}
STANZAS = {
    "awskms": ({"kms_key_id": "k"}, "access_key secret_key session_token"),
    "azurekeyvault": ({"vault_name": "vault", "key_name": "key"}, "tenant_id client_id client_secret"),
    "gcpckms": ({"project": "p", "region": "r", "key_ring": "r", "crypto_key": "k"}, "credentials"),
    "pkcs11": ({"lib": "/absent.so", "slot": "1", "key_label": "k"}, "pin"),
    "static": ({"current_key_id": "a", "current_key": "00" * 32, "previous_key_id": "b"}, "current_key previous_key"),
    "transit": (TRANSIT, "token tls_client_key"),
}
SECRET = "5e" * 32


@pytest.mark.parametrize("reference", ["env://SEAL_SECRET", "file://secret", f"string://{SECRET}", SECRET])
def test_credential_is_resolved(reference, tmp_path, monkeypatch):
    monkeypatch.setenv("SEAL_SECRET", SECRET)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secret").write_text(f"{SECRET}\r\n")
    assert transit.read_settings(SealStanza("transit", TRANSIT | {"token": reference})).token == SECRET
    assert read_key("current_key", reference).reveal().hex() == SECRET
    names = ("access_key", "secret_key", "session_token", "kms_key_id")
    aws = awskms.read_settings(SealStanza("awskms", dict.fromkeys(names, reference)))
    assert (aws.access_key, aws.secret_key, aws.session_token, aws.key_id) == (SECRET, SECRET, SECRET, reference)


@pytest.mark.parametrize(("kind", "name"), [(kind, name) for kind in STANZAS for name in STANZAS[kind][1].split()])
def test_unset_variable_is_reported_for_every_credential(kind, name):
    with pytest.raises(SealConfigInvalid, match=f"{name}: refers to env://NOT_SET, which is empty or not set"):
        create_seal(kind, STANZAS[kind][0] | {name: "env://NOT_SET"})


@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("token", b"\xef\xbb\xbf \n", "which is empty"),
        ("token", "hunter2".encode("utf-16"), "not UTF-8"),
        ("token", "hunter2".encode("utf-16-le"), "not UTF-8"),
        ("token", b"hunter2".ljust(FILE_BYTES_MAX + 1), "larger than"),
        ("tls_client_key", b"-----BEGIN hunter2", "the path of a key file"),
    ],
    ids=["blank", "utf-16", "utf-16-le", "large", "pem"],
)
def test_unusable_file_is_reported_without_its_content(name, content, reason, tmp_path):
    (tmp_path / "secret").write_bytes(content)
    with pytest.raises(SealConfigInvalid, match=reason) as raised:
        create_seal("transit", TRANSIT | {"tls_client_cert": "cert.pem", name: f"file://{tmp_path}/secret"})
    assert "hunter2" not in str(raised.value)


def test_raw_static_key_that_looks_like_a_reference_keeps_its_value():
    key = "string://".ljust(32, "x")
    assert read_key("current_key", key).reveal() == key.encode()
