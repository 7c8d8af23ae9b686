"""The other storages and seals of a source, and targets whose storage and seal differ from the source's."""

import asyncio
import base64
import os
from contextlib import ExitStack
from urllib.parse import urlsplit

import pkcs11
import pytest
from support.harness.clusters.database_cluster import format_stanza
from support.servers.moto import REGION, running_moto
from support.servers.real_services import ADMIN_TOKEN, running_consul
from support.servers.softhsm import PIN, running_softhsm
from support.takeover.command import assert_unseals, create_command, write_files
from support.takeover.servers import STATIC_SEAL, Source, retry
from support.takeover.storage import SourceStorage, encode_protobuf

from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources import consul as consul_source

pytestmark = [pytest.mark.interop, pytest.mark.slow]


@pytest.fixture
def start_source(tmp_path):
    with ExitStack() as stack:

        def start(name="vault_other", **stanzas):
            source = Source(name, tmp_path, stack, **stanzas)
            source.post("sys/mounts/kv", type="kv-v2")
            retry(lambda: source.post("kv/data/a%20b/%C3%BC", data={"value": "x" * 300_000}))
            return source

        yield start


def assert_converted(server, seal_type, storage_type):
    """The harness has unsealed the server and generated its token with shares that the command has not read."""
    assert server.get("kv/data/a%20b/%C3%BC")["data"] == {"value": "x" * 300_000}
    status = server.call("GET", "sys/seal-status")
    assert (status["t"], status["n"], status["storage_type"]) == (2, 5, storage_type)
    assert status["recovery_seal"] == (seal_type != "shamir")
    assert not [path for path, reason in server.list_omitted("").items() if "decrypt" in reason]


def format_aws_seal(moto, key_id):
    login = 'access_key = "AKIAIOSFODNN7EXAMPLE"\nsecret_key = "x"'
    return f'seal "awskms" {{\nendpoint = "{moto.address}"\nregion = "{REGION}"\n{login}\nkms_key_id = "{key_id}"\n}}'


@pytest.fixture(scope="module")
def consul():
    with running_consul() as consul:
        yield consul


@pytest.fixture(scope="module")
def moto():
    with running_moto() as moto:
        yield moto


def test_consul_with_tls_and_shamir_is_converted_to_postgresql_with_a_static_seal(
    consul, postgres, start_source, tmp_path
):
    (tmp_path / "ca.pem").write_text(consul.ca_pem)
    tls = f'address = "127.0.0.1:{consul.tls_port}"\nscheme = "https"\ntls_ca_file = "{tmp_path}/ca.pem"'
    source = start_source(storage=f'storage "consul" {{\n{tls}\ntoken = "{ADMIN_TOKEN}"\npath = "/old/vault"\n}}')
    storage = "storage " + format_stanza(postgres.url, "from_consul", path=str(tmp_path / "new"))
    assert_converted(source.take_over(storage, STATIC_SEAL), "static", "postgresql")


def test_mysql_with_awskms_is_converted_to_file_storage_with_shamir(mariadb, moto, start_source, tmp_path):
    url = urlsplit(mariadb.url)
    login = f'username = "{url.username}"\npassword = "{url.password}"\nplaintext_connection_allowed = "true"'
    moto.make_key("alias/old")
    source = start_source(
        storage=f'storage "mysql" {{\naddress = "{mariadb.address}"\ntable = "old_vault"\n{login}\n}}',
        seal=format_aws_seal(moto, "alias/old"),
    )
    moto.make_key("alias/old")  # the blobs name the earlier key
    assert_converted(source.take_over(f'storage "file" {{ path = "{tmp_path}/new" }}', ""), "shamir", "file")


def test_snapshot_with_awskms_is_converted_to_mysql_with_the_same_seal(mariadb, moto, start_source, tmp_path):
    source = start_source(seal=format_aws_seal(moto, moto.make_key()))
    storage = "storage " + format_stanza(mariadb.url, "from_raft", path=str(tmp_path / "new"))
    assert_converted(source.take_over(storage), "awskms", "mysql")


def test_takeover_accepts_the_key_shares_of_a_source_after_a_rekey_and_a_seal_migration(moto, start_source):
    source = start_source()
    nonce = source.post("sys/rekey/init", secret_shares=5, secret_threshold=2)["nonce"]
    source.keys = [source.post("sys/rekey/update", key=key, nonce=nonce) for key in source.keys[:2]][-1]["keys"]
    source.migrate_seal(format_aws_seal(moto, moto.make_key()))
    assert_converted(source.take_over(seal=""), "shamir", "raft")


def test_large_consul_listing_is_read_in_several_requests_without_losing_a_key(consul, monkeypatch):
    names = ["a", "a/", "a/b", "ab", "a.b", ".a", "ü", "%2F?", "core/keyring", "corex", *(f"d/{n}" for n in range(120))]
    names += [f"e/{number}/x" for number in range(5)]
    operations = [
        {"KV": {"Verb": "set", "Key": f"paged/{name}", "Value": base64.b64encode(name.encode()).decode()}}
        for name in names
    ]
    operations.append({"KV": {"Verb": "set", "Key": "paged-other/a", "Value": ""}})
    for start in range(0, len(operations), 64):
        assert consul.call("PUT", "txn", operations[start : start + 64])[0] == 200
    monkeypatch.setattr(consul_source, "LISTING_BYTES_MAX", 400)
    monkeypatch.setattr(consul_source, "_TRANSACTION_BYTES_MAX", 2000)
    settings = {"address": consul.address, "path": "paged", "token": ADMIN_TOKEN}
    with asyncio.Runner() as runner:
        records = list(consul_source.read_consul(settings, {}, runner))
        assert records[0][0] == b"core/keyring"
        assert sorted(records) == sorted((name.encode(), name.encode()) for name in names)
        monkeypatch.undo()
        reader = consul_source.read_consul(settings, {}, runner)
        next(reader)
        consul.call("PUT", "kv/paged/core/late", "x")
        with pytest.raises(TakeoverFailed, match="changed while it was read"):
            list(reader)
        with pytest.raises(TakeoverFailed, match="status 403"):
            list(consul_source.read_consul(settings | {"token": "unknown"}, {}, runner))


def test_aws_blob_without_key_information_is_decrypted_directly(moto, tmp_path, monkeypatch):
    key_id, storage = moto.make_key(), SourceStorage()
    storage.mount("kv/", "kv")

    def wrap(plaintext):
        response = moto.kms("Encrypt", KeyId=key_id, Plaintext=base64.b64encode(plaintext).decode())
        return encode_protobuf({1: base64.b64decode(response["CiphertextBlob"])})

    storage.use_seal("awskms", wrap)
    command = create_command(storage, tmp_path, monkeypatch)
    assert command("-yes", old=write_files(storage, tmp_path / "files") + format_aws_seal(moto, key_id))[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


@pytest.mark.parametrize("form", ["iv", "joined", "OAEP"])
def test_pkcs11_blob_of_openbao_is_decrypted_with_the_key_that_it_names(form, tmp_path, monkeypatch):
    storage = SourceStorage()
    storage.mount("kv/", "kv")
    with running_softhsm(tmp_path, monkeypatch) as hsm:
        label = hsm.add_key(form, id=b"\x0a")
        with hsm.open() as session:
            kind = pkcs11.ObjectClass.PUBLIC_KEY if form == "OAEP" else pkcs11.ObjectClass.SECRET_KEY
            key = session.get_key(kind, label=label)

            def wrap(plaintext):
                nonce = b"" if form == "OAEP" else os.urandom(12)
                options = (
                    {"mechanism": pkcs11.Mechanism.AES_GCM, "mechanism_param": pkcs11.GCMParams(nonce)} if nonce else {}
                )
                data = key.encrypt(plaintext, **options)
                return encode_protobuf(
                    ({1: data, 2: nonce} if form == "iv" else {1: nonce + data}) | {5: {3: f"{label}:0a"}}
                )

            storage.use_seal("pkcs11", wrap)
        settings = f'lib = "{hsm.library}"\ntoken_label = "seal"\npin = "{PIN}"\nrsa_oaep_hash = "sha1"'
        old = write_files(storage, tmp_path / "files") + f'seal "pkcs11" {{\n{settings}\nkey_label = "newer"\n}}'
        code, _, err = create_command(storage, tmp_path, monkeypatch)("-yes", old=old)
    assert code == 0, err
    asyncio.run(assert_unseals(storage, tmp_path))
