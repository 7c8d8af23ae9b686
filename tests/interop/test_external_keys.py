"""External keys in SoftHSM."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pkcs11
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from pkcs11 import Attribute, KeyType, ObjectClass
from pkcs11.util.ec import encode_named_curve_parameters
from pkcs11.util.x509 import decode_x509_certificate
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.sites import DR, running_sites
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.node import running_node
from support.servers.softhsm import PIN, running_softhsm
from support.suites.external_key_suite import CONFIG, SCHEMES, Driver, ExternalKeySuite, generate_key, register

from strongroom_node.external_keys.providers import pkcs11 as provider
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable

pytestmark = pytest.mark.interop

CURVES = {"p256": "secp256r1", "p384": "secp384r1", "p521": "secp521r1", "ed25519": "1.3.101.112"}


class SoftHSMDriver(Driver):
    def __init__(self, softhsm):
        self.softhsm = softhsm
        self.config = {"plugin": "pkcs11", "lib": "softhsm", "token_label": "seal", "pin": PIN}
        self.wrong_credentials = {"pin": "wrong-pin"}

    def create_key(self, name, kind):
        self.delete_key(name)
        names = {"label": name, "id": name.encode(), "store": True}
        with self.softhsm.open() as session:
            if kind in CURVES:
                key_type = KeyType.EC_EDWARDS if kind == "ed25519" else KeyType.EC
                curve = {Attribute.EC_PARAMS: encode_named_curve_parameters(CURVES[kind])}
                session.create_domain_parameters(key_type, curve, local=True).generate_keypair(**names)
            elif kind == "cipher":
                session.generate_key(KeyType.AES, 256, **names)
            else:
                session.generate_keypair(KeyType.RSA, 2048, **names)
        return {"label": name}

    def delete_key(self, name):
        with self.softhsm.open() as session:
            for entry in list(session.get_objects({Attribute.LABEL: name})):
                entry.destroy()

    def set_down(self, is_down):
        tokens, removed = self.softhsm.home / "tokens", self.softhsm.home / "removed"
        if is_down:
            pkcs11.lib(self.softhsm.library).finalize()
            next(tokens.iterdir()).rename(removed)
        else:
            removed.rename(tokens / "restored")


@pytest.fixture
def hsm(tmp_path, monkeypatch):
    with running_softhsm(tmp_path, monkeypatch) as softhsm:
        yield SoftHSMDriver(softhsm)


@pytest.fixture
async def node(hsm):
    async with running_node(pkcs11_libraries={"softhsm": hsm.softhsm.library}) as node:
        await node.request("update", "sys/mounts/app", type="transit")
        yield node


class TestSoftHSM(ExternalKeySuite):
    async def test_config_with_a_wrong_pkcs11_pin_is_rejected_and_not_stored(self, node, hsm):
        error = await node.expect_error("update", CONFIG, "root", hsm.config | hsm.wrong_credentials)
        assert "PinIncorrect" in str(error)
        assert "not found" in str(await node.expect_error("read", CONFIG))

    async def test_pkcs11_token_is_selected_by_slot_and_serial_and_key_by_id(self, node, hsm):
        token = pkcs11.lib(hsm.softhsm.library).get_token(token_label="seal")
        hsm.config |= {"token_label": "", "slot": token.slot.slot_id, "serial": token.serial.decode()}
        await register(node, hsm, "p256")
        await node.request("update", f"{CONFIG}/keys/k", id="0x6b")
        assert "NoSuchToken" in str(await node.expect_error("patch", CONFIG, serial="other"))

    async def test_rsa_key_encrypts_and_is_restricted_to_its_configured_mechanism(self, node, hsm):
        keys = await register(node, hsm, "rsa")
        await node.request("patch", f"{CONFIG}/keys/k", rsa_oaep_hash="sha1", mechanism="rsa-pkcs-oaep")
        with pytest.raises(BadRequest, match="does not support this input"):
            await keys.encrypt("hsm:k", bytes(215))
        assert await keys.decrypt("hsm:k", await keys.encrypt("hsm:k", bytes(214))) == bytes(214)
        with pytest.raises(BadRequest, match="restricted to another mechanism"):
            await keys.sign("hsm:k", await keys.fetch_public_key("hsm:k"), b"data", SCHEMES["rsa"])

    async def test_key_with_always_authenticate_is_rejected_and_interrupts_no_other_key(self, node, hsm, monkeypatch):
        keys = await register(node, hsm, "rsa")
        public_key = await keys.fetch_public_key("hsm:k")
        with hsm.softhsm.open() as session:
            template = {Attribute.ALWAYS_AUTHENTICATE: True}
            session.generate_keypair(KeyType.RSA, 2048, label="card", store=True, private_template=template)
        assert "CKA_ALWAYS_AUTHENTICATE" in str(await node.expect_error("update", f"{CONFIG}/keys/card", label="card"))
        await node.request("update", f"{CONFIG}/keys/card", label="card", verify=False)
        await node.request("update", f"{CONFIG}/keys/card/grants/app")
        for message in ("CKA_ALWAYS_AUTHENTICATE", "UserNotLoggedIn"):
            with pytest.raises(ObjectUnusable, match=message):
                await keys.sign("hsm:card", public_key, b"data", SCHEMES["rsa"])
            assert await keys.sign("hsm:k", public_key, b"data", SCHEMES["rsa"])
            monkeypatch.setattr(provider, "_needs_login_per_operation", lambda _key: False)  # a token that hides it

    async def test_rsa_key_without_a_public_object_signs_encrypts_and_seals(self, node, hsm):
        keys = await register(node, hsm, "rsa")
        with hsm.softhsm.open() as session:
            session.get_key(ObjectClass.PUBLIC_KEY, label="k").destroy()
        await node.request("update", f"{CONFIG}/keys/k", label="k", rsa_oaep_hash="sha1")
        assert await keys.sign("hsm:k", await keys.fetch_public_key("hsm:k"), b"data", SCHEMES["rsa"])
        assert await keys.decrypt("hsm:k", await keys.encrypt("hsm:k", b"data")) == b"data"
        assert (await hsm.softhsm.create_seal(key_label="k").health()).is_healthy
        with hsm.softhsm.open() as session:
            assert len(list(session.get_objects())) == 1

    @pytest.mark.parametrize("kind", ["p256", "ed25519"])
    async def test_certificates_replace_a_missing_public_object(self, node, hsm, kind):
        keys = await register(node, hsm, kind)
        public_key = await keys.fetch_public_key("hsm:k")
        with hsm.softhsm.open() as session:
            session.get_key(ObjectClass.PUBLIC_KEY, label="k").destroy()
        with pytest.raises(ObjectUnusable, match="no public key or certificate"):
            await keys.fetch_public_key("hsm:k")
        name = x509.Name.from_rfc4514_string("CN=k")
        date = datetime(2020, 1, 1, tzinfo=UTC)
        for serial in (1, 2):
            builder = x509.CertificateBuilder(name, name, public_key, serial, date, date)
            der = builder.sign(generate_key("ed25519"), None).public_bytes(Encoding.DER)
            with hsm.softhsm.open() as session:
                session.create_object(decode_x509_certificate(der) | {Attribute.ID: b"k", Attribute.TOKEN: True})
            assert await keys.fetch_public_key("hsm:k") == public_key

    async def test_key_that_only_wraps_is_rejected_at_once(self, node, hsm):
        await node.request("update", CONFIG, "root", hsm.config)
        label = hsm.softhsm.add_key("OAEP", capabilities=pkcs11.MechanismFlag.WRAP | pkcs11.MechanismFlag.UNWRAP)
        assert "do not allow it to sign" in str(await node.expect_error("update", f"{CONFIG}/keys/k", label=label))

    async def test_input_that_the_hsm_rejects_interrupts_no_other_call(self, node, hsm):
        keys = await register(node, hsm, "rsa")
        public_key = await keys.fetch_public_key("hsm:k")
        with pytest.raises(BadRequest):
            await keys.sign("hsm:k", public_key, b"data", replace(SCHEMES["rsa"], pss_salt_bytes=500))
        await register(node, hsm, "cipher", name="aes")
        for plaintext in (b"", bytes(100_000)):
            assert await keys.decrypt("hsm:aes", await keys.encrypt("hsm:aes", plaintext)) == plaintext


@pytest.mark.slow
def test_workers_sign_with_an_external_key_on_every_node_and_after_a_failover(hsm, tmp_path):
    options = {
        "extra": f'pkcs11_libraries {{\n  softhsm = "{hsm.softhsm.library}"\n}}\n',
        "binary": write_workers_only_command(tmp_path),
        "environment": {**PATIENT, "SOFTHSM2_CONF": str(tmp_path / "softhsm2.conf")},
    }
    east, west = Cluster(tmp_path / "east", 3, **options), Cluster(tmp_path / "west", 1, **options)

    def sign(node):
        return node.request("POST", "app/sign/e", {"input": "YQ=="}, east.token)

    with running_sites(east, west) as sites:
        sites.link()
        sites.succeed(west, DR + "secondary/config", {"serve_reads": True})
        for path, body in (
            ("sys/mounts/app", {"type": "transit"}),
            (CONFIG, hsm.config),
            (f"{CONFIG}/keys/k", hsm.create_key("k", "p256")),
            (f"{CONFIG}/keys/k/grants/app", None),
            ("app/keys/e", {"type": "external-key", "external_key_ref": "hsm:k"}),
        ):
            sites.succeed(east, path, body)
        sites.wait_until_current(east, west)
        east.wait(lambda: all(len(workers(node)) == 2 for node in (*east, *west)), "all workers serve")
        assert [sign(node).status for node in (*east, *west)] == [200] * 4
        east.kill(east.leader())
        east.wait(lambda: all(sign(node).status == 200 for node in east.running()), "the other nodes sign")
        sites.succeed(east, f"{CONFIG}/keys/k/grants/app", method="DELETE")
        assert all("missing grant" in sign(node).errors for node in east.running())
        west.wait(lambda: "missing grant" in sign(west.running()[0]).errors, "the secondary rejects the mount")


@pytest.mark.slow
def test_workers_of_three_nodes_do_not_each_send_a_wrong_pin(hsm, tmp_path):
    library, failures = tmp_path / "counting.so", tmp_path / "failures"
    failures.touch()
    defines = f'-DTARGET="{hsm.softhsm.library}"', f'-DFAILURES="{failures}"'
    source = Path(__file__).with_name("counting_pkcs11.c")
    subprocess.run(["cc", "-std=c23", "-shared", "-fPIC", *defines, "-o", library, source], check=True)
    key = hsm.create_key("k", "p256")
    options = {
        "extra": f'pkcs11_libraries {{ softhsm = "{library}" }}\n',
        "binary": write_workers_only_command(tmp_path),
        "environment": {**PATIENT, "SOFTHSM2_CONF": str(tmp_path / "softhsm2.conf")},
    }
    with running_cluster(tmp_path / "cluster", **options) as cluster, ThreadPoolExecutor(18) as pool:

        def sign(node):
            return node.request("POST", "app/sign/e", {"input": "YQ=="}, cluster.token, seconds=60)

        def sign_everywhere():
            responses = pool.map(sign, [*cluster.running()] * 6)
            return {"rejected" if "PinIncorrect" in response.errors else response.status for response in responses}

        def configure(**fields):
            cluster.root(cluster.leader(), "POST", CONFIG, hsm.config | fields)

        configure()
        for path, body in (
            ("sys/mounts/app", {"type": "transit"}),
            (f"{CONFIG}/keys/k", key),
            (f"{CONFIG}/keys/k/grants/app", None),
            ("app/keys/e", {"type": "external-key", "external_key_ref": "hsm:k"}),
        ):
            cluster.root(cluster.leader(), "POST", path, body)
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "all workers serve")
        assert sign_everywhere() == {200}

        configure(pin="wrong-pin", verify=False)
        assert (sign_everywhere(), len(failures.read_text())) == ({"rejected"}, 1)
        configure()
        assert sign_everywhere() == {200}

        failures.write_text("")
        with hsm.softhsm.open() as session:
            session.set_pin(PIN, "second-pin")
        for node in cluster:  # SoftHSM reads a changed PIN only when its library is initialized
            cluster.stop(node)
        for node in cluster:
            cluster.start(node)
        for node in cluster:
            cluster.unseal(node)
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "all workers serve again")
        assert sign_everywhere() == {"rejected"}
        assert len(failures.read_text()) <= 2
        configure(pin="second-pin")
        assert sign_everywhere() == {200}


@pytest.fixture
def hanging_cluster(hsm, tmp_path):
    """Run a node whose seal and whose transit key `app/keys/e` share the library of `hanging_pkcs11.c`."""
    library, source = tmp_path / "hanging.so", Path(__file__).with_name("hanging_pkcs11.c")
    defines = f'-DTARGET="{hsm.softhsm.library}"', f'-DDIRECTORY="{tmp_path}"'
    subprocess.run(["cc", "-std=c23", "-shared", "-fPIC", *defines, "-o", library, source], check=True)
    key, seal_label = hsm.create_key("k", "p256"), hsm.softhsm.add_key()
    settings = f'lib = "{library}"\ntoken_label = "seal"\nkey_label = "{seal_label}"\npin = "{PIN}"'
    options = {
        "seal": 'seal "pkcs11" {{\n' + settings + "\n}}\n",
        "extra": f'pkcs11_libraries {{ softhsm = "{library}" }}\n',
        "environment": {**PATIENT, "SOFTHSM2_CONF": str(tmp_path / "softhsm2.conf")},
    }
    with running_cluster(tmp_path / "cluster", 1, **options) as cluster:
        for path, body in (
            ("sys/mounts/app", {"type": "transit"}),
            (CONFIG, hsm.config),
            (f"{CONFIG}/keys/k", key),
            (f"{CONFIG}/keys/k/grants/app", None),
            ("app/keys/e", {"type": "external-key", "external_key_ref": "hsm:k"}),
        ):
            cluster.root(cluster.leader(), "POST", path, body)
        yield cluster


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["hang", "fail"], ids=["in-a-call", "in-finalize"])
def test_hung_pkcs11_library_blocks_neither_other_requests_nor_shutdown(hanging_cluster, tmp_path, fault):
    cluster, node = hanging_cluster, hanging_cluster.leader()

    def sign():
        return node.request("POST", "app/sign/e", {"input": "YQ=="}, cluster.token, seconds=60)

    with ThreadPoolExecutor() as pool:
        (tmp_path / fault).touch()
        signing = pool.submit(sign)
        cluster.wait((tmp_path / "hanging").exists, "the library hangs")
        cluster.root(node, "POST", "app/keys/local")
        assert not cluster.root(node, "GET", "sys/seal-status").body["sealed"]
        assert (signing.result().status, "external-keys/hsm" in signing.result().errors) == (503, True)
    (tmp_path / fault).unlink()
    cluster.wait(lambda: sign().status == 200, "the key signs again")
    (tmp_path / fault).touch()
    assert sign().status == 503
    assert cluster.stop(node) == 0


@pytest.mark.slow
def test_node_shuts_down_even_if_calls_to_its_idle_pkcs11_library_would_hang(hanging_cluster, tmp_path):
    (tmp_path / "hang").touch()
    assert hanging_cluster.stop(hanging_cluster.leader()) == 0
