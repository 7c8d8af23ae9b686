"""Transit backups and audit logs that Vault wrote work here, and our backups work in Vault."""

import base64
import json

import hvac
import pytest
from support.harness.clusters.cluster import SHAMIR, running_cluster
from support.servers.conda import find_program

from strongroom_node.audit.devices.file import AllowedDirectories, create_sink
from strongroom_node.engines.transit.key_types import KEY_TYPES

pytestmark = pytest.mark.interop

INPUT = base64.b64encode(b"the quick brown fox").decode()
BACKUP_ALLOWED = {"exportable": True, "allow_plaintext_backup": True}
KEYS = {
    name: {"type": name}
    for name in KEY_TYPES.keys() - {"external-key", "hmac", "xchacha20-poly1305", "mldsa-44", "mldsa-65", "mldsa-87"}
} | {
    "hmac-32": {"type": "hmac", "key_size": 32},
    "hmac-48": {"type": "hmac", "key_size": 48},
    "derived": {"derived": True},
    "convergent": {"derived": True, "convergent_encryption": True},
    "derived-ed25519": {"type": "ed25519", "derived": True},
}


@pytest.fixture(scope="module")
def clients(tmp_path_factory):
    """A client of each server, with a transit mount."""
    binary = find_program("vault", "vault")
    with (
        running_cluster(tmp_path_factory.mktemp("vault"), 1, SHAMIR, binary=binary) as vault,
        running_cluster(tmp_path_factory.mktemp("strongroom"), 1) as strongroom,
    ):
        clusters = {"vault": vault, "strongroom": strongroom}
        clients = {name: hvac.Client(cluster.leader().address, cluster.token) for name, cluster in clusters.items()}
        for client in clients.values():
            client.sys.enable_secrets_engine("transit")
        yield clients
        for client in clients.values():
            client.adapter.close()


def call(client, path, **fields):
    return client.write_data(f"transit/{path}", data=fields)["data"]


@pytest.mark.parametrize(("source_name", "target_name"), [("vault", "strongroom"), ("strongroom", "vault")])
@pytest.mark.parametrize("kind", sorted(KEYS))
def test_restored_transit_key_keeps_its_type_and_key_material(clients, source_name, target_name, kind):
    source, target = clients[source_name], clients[target_name]
    name = f"{kind}-of-{source_name}"
    context = {"context": INPUT} if KEYS[kind].get("derived") else {}
    call(source, f"keys/{name}", **KEYS[kind], **BACKUP_ALLOWED)
    key = call(source, f"keys/{name}/rotate")

    target.secrets.transit.restore_key(source.secrets.transit.backup_key(name)["data"]["backup"])

    restored = target.secrets.transit.read_key(name)["data"]
    for field in ("type", "key_size", "kdf", "convergent_encryption", "supports_encryption", "supports_signing"):
        assert restored.get(field) == key.get(field), field
    for version in (1, 2):
        fields = {"input": INPUT, "key_version": version}
        assert call(target, f"hmac/{name}", **fields)["hmac"] == call(source, f"hmac/{name}", **fields)["hmac"]
    if key["supports_encryption"]:
        ciphertext = call(source, f"encrypt/{name}", plaintext=INPUT, **context)["ciphertext"]
        assert call(target, f"decrypt/{name}", ciphertext=ciphertext, **context)["plaintext"] == INPUT
    if key["supports_signing"]:
        signature = call(source, f"sign/{name}", input=INPUT, **context)["signature"]
        assert call(target, f"verify/{name}", input=INPUT, signature=signature, **context)["valid"]


def test_file_device_appends_to_a_vault_audit_log_that_starts_with_any_record_type(clients, tmp_path):
    vault = clients["vault"]
    vault.sys.enable_audit_device("file", options={"file_path": str(tmp_path / "vault.log")})
    vault.sys.list_mounted_secrets_engines()
    vault.session.get(f"{vault.url}/v1/sys/mounts")  # denied
    vault.sys.disable_audit_device("file")
    records = (tmp_path / "vault.log").read_bytes().splitlines(keepends=True)
    assert {next(iter(json.loads(record))) for record in records} >= {"request", "auth"}

    for number, record in enumerate(records):
        (path := tmp_path / f"{number}.log").write_bytes(record)
        sink = create_sink({"file_path": str(path)}, AllowedDirectories((tmp_path,)))
        sink.write(b'{"time":"now"}\n')
        sink.close()
        assert path.read_bytes() == record + b'{"time":"now"}\n'


@pytest.mark.parametrize("server", ["vault", "strongroom"])
def test_rejected_transit_key_backup_and_restore_have_the_status_that_hvac_expects(clients, server):
    client = clients[server]
    call(client, "keys/closed")
    call(client, "keys/exportable", exportable=True)
    call(client, "keys/existing", **BACKUP_ALLOWED)
    for name, message in (("closed", "exporting is"), ("exportable", "plaintext backup is"), ("missing", "not found")):
        with pytest.raises(hvac.exceptions.InternalServerError, match=message):
            client.secrets.transit.backup_key(name)
    with pytest.raises(hvac.exceptions.InternalServerError, match='"existing" already exists'):
        client.secrets.transit.restore_key(client.secrets.transit.backup_key("existing")["data"]["backup"])
