"""The `pkcs11` seal against SoftHSM."""

import asyncio
import threading

import pkcs11
import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.servers.softhsm import PIN, running_softhsm
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.seals.pkcs11 import keys, sessions
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

pytestmark = pytest.mark.interop


@pytest.fixture
def hsm(tmp_path, monkeypatch):
    with running_softhsm(tmp_path, monkeypatch) as hsm:
        yield hsm


class TestPKCS11(SealSuite):
    @pytest.fixture(params=["CKM_AES_GCM", "0x1085", "4226", "CKM_RSA_PKCS_OAEP"])
    def create(self, hsm, request):
        return lambda **more: hsm.create_seal(key_label=hsm.add_key(request.param), mechanism=request.param, **more)

    @pytest.fixture
    def seal(self, create):
        return create()

    @pytest.fixture
    def stranger(self, hsm, create):
        """A seal whose key is deleted after use, as if it were in another token."""
        other = create()
        wrap = other.wrap

        async def wrap_and_delete(key):
            blob = await wrap(key)
            with hsm.open() as session:
                for entry in list(session.get_objects({pkcs11.Attribute.LABEL: repr(other).split("'")[1]})):
                    entry.destroy()
            return blob

        other.wrap = wrap_and_delete
        return other

    @pytest.fixture
    def away(self, create):
        return create(token_label="absent")

    @pytest.fixture
    def rotate(self, create):
        async def rotate_key():
            return create()

        return rotate_key


async def test_key_type_selects_the_mechanism_and_key_id_selects_the_key(hsm):
    slot = pkcs11.lib(hsm.library).get_token(token_label="seal").slot.slot_id
    for number, mechanism in enumerate(("aes", "OAEP"), 1):
        hsm.add_key(mechanism, id=bytes([number]))
        seal = hsm.create_seal(token_label="", slot=hex(slot), key_id=f"0x{number}")
        assert (await seal.unwrap(await seal.wrap(KEY))).reveal() == KEY


async def test_errors_for_a_missing_key_and_an_unsupported_hash_name_the_setting(hsm):
    with pytest.raises(SealRefused, match="key_label"):
        await hsm.create_seal(key_label="absent").wrap(KEY)
    with pytest.raises(SealRefused, match="rsa_oaep_hash"):
        await hsm.create_seal(key_label=hsm.add_key("OAEP"), rsa_oaep_hash="sha256").wrap(KEY)


async def test_a_rejected_pin_is_not_sent_again(hsm):
    seal = hsm.create_seal(key_label=hsm.add_key(), pin="other-pin")
    assert "PinIncorrect" in (await seal.health()).reason
    with hsm.open() as session:
        session.set_pin(PIN, "other-pin")
    reason = (await seal.health()).reason
    assert "PinIncorrect" in reason
    assert "other-pin" not in reason + repr(seal)


async def test_the_seal_recovers_when_the_pkcs11_token_is_available_again(hsm):
    seal = hsm.create_seal(key_label=hsm.add_key())
    blob = await seal.wrap(KEY)
    (token,) = (hsm.home / "tokens").iterdir()
    pkcs11.lib(hsm.library).finalize()
    removed = token.rename(hsm.home / "removed")
    with pytest.raises(SealUnavailable):
        await seal.unwrap(blob)
    removed.rename(token)
    assert (await seal.unwrap(blob)).reveal() == KEY


async def test_a_hung_library_times_out(hsm, monkeypatch):
    seal, release = hsm.create_seal(key_label=hsm.add_key()), threading.Event()
    blob = await seal.wrap(KEY)
    with monkeypatch.context() as patched:
        patched.setattr(sessions, "CALL_TIMEOUT_SECONDS", 0.05)
        patched.setattr(keys, "_decrypt", lambda *_: release.wait())
        errors = await asyncio.gather(seal.unwrap(blob), seal.unwrap(blob), return_exceptions=True)
    release.set()
    assert [type(error) for error in errors] == [SealUnavailable, SealUnavailable]
    assert (await seal.unwrap(blob)).reveal() == KEY


def test_three_nodes_unseal_with_a_generated_key_after_a_restart(hsm, tmp_path):
    stanza = f"""seal "pkcs11" {{{{
        lib            = "{hsm.library}"
        token_label    = "seal"
        key_label      = "strongroom"
        hmac_key_label = "strongroom-hmac"
        generate_key   = "true"
    }}}}
    """
    with running_cluster(tmp_path, seal=stanza, environment={**PATIENT, "VAULT_HSM_PIN": PIN}) as cluster:
        for node in cluster:
            cluster.kill(node)
        for node in cluster:
            cluster.start(node)
        status = cluster.leader().request("GET", "sys/seal-status").body
        assert (status["type"], status["sealed"]) == ("pkcs11", False)
        assert all("hmac_key_label" in node.log and PIN not in node.log for node in cluster)
    pkcs11.unload(hsm.library)
    with hsm.open() as session:
        assert {key[pkcs11.Attribute.EXTRACTABLE] for key in session.get_objects()} == {False}
