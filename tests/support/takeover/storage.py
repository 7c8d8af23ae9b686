"""A Vault storage built from records, and its takeover in this process."""

import asyncio
import base64
import gzip
import hashlib
import io
import json
import os
import tarfile
import tempfile
import uuid
from contextlib import asynccontextmanager
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.harness.node import START, Node

from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.takeover.run import TakeoverOptions, take_over
from strongroom_storage.seal.shares import ShareConfig, split_key


def encode_varint(number):
    number %= 1 << 64
    encoded = bytearray()
    while number >= 0x80:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*encoded, number])


def encode_protobuf(fields):
    """Encode a message from {number: value}. A dict is a nested message, and a list a repeated field."""
    encoded = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                encoded += encode_varint(number << 3) + encode_varint(value)
                continue
            data = encode_protobuf(value) if isinstance(value, dict) else value
            data = data.encode() if isinstance(data, str) else data
            encoded += encode_varint(number << 3 | 2) + encode_varint(len(data)) + data
    return encoded


def encrypt(key, plaintext, associated_data=None):
    nonce = os.urandom(12)
    return nonce + AESGCM(key).encrypt(nonce, plaintext, associated_data)


class Prefix:
    """The records of a namespace or a mount. A mount has its table `entry`, and a namespace its `id`."""

    def __init__(self, storage, prefix, path=""):
        self.storage, self.prefix, self.path = storage, prefix, path

    def put(self, key, value):
        """Store bytes, or any other value as JSON."""
        key = self.prefix + key
        plaintext = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.storage.records[key] = (
            len(self.storage.term_keys).to_bytes(4) + b"\2" + encrypt(self.storage.term_key, plaintext, key.encode())
        )

    def mount(self, path, mount_type, **fields):
        """Add a mount, whose path starts with `auth/` for an auth method."""
        is_auth = path.startswith("auth/")
        entry = {"path": path.removeprefix("auth/"), "type": mount_type, "uuid": str(uuid.uuid4())}
        entry |= {"accessor": f"{'auth_' * is_auth}{mount_type}_{os.urandom(4).hex()}", "backend_aware_uuid": "b"}
        entry |= fields
        table = "core/auth" if is_auth else "core/mounts"
        entries = self.storage.tables.setdefault(self.prefix + table, [])
        entries.append(entry)
        self.put(table, {"entries": entries})
        mount = Prefix(self.storage, f"{self.prefix}{'auth' if is_auth else 'logical'}/{entry['uuid']}/")
        mount.entry, mount.accessor = entry, entry["accessor"]
        return mount

    def namespace(self, name, **fields):
        record = {"id": os.urandom(3).hex(), "uuid": str(uuid.uuid4()), "path": f"{self.path}{name}/", **fields}
        self.put(f"core/namespaces/{record['uuid']}", record)
        namespace = Prefix(self.storage, f"namespaces/{record['uuid']}/", record["path"])
        namespace.id = record["id"]
        return namespace


OPEN_CEREMONIES = 'enable_unauthenticated_access = ["rekey", "generate-root"]\n'
"""As in Vault 1.x, so that a plan reports no difference."""


class SourceStorage(Prefix):
    """An initialized storage with a Shamir seal that needs two of three `shares`. `records` holds its ciphertext."""

    def __init__(self):
        super().__init__(self, "")
        self.term_key, self.root_key, self.unseal_key = (os.urandom(32) for _ in range(3))
        self.shares = [share.hex() for share in split_key(self.unseal_key, ShareConfig(3, 2), os.urandom)]
        self.tables, self.records = {}, {}
        self.term_keys = [self.term_key]
        self.raft_index = 7
        self.use_seal("shamir", lambda plaintext: encode_protobuf({1: encrypt(self.unseal_key, plaintext)}))

    def use_seal(self, seal_type, wrap):
        """Write the keys. With another seal than Shamir's, `shares` are the recovery keys."""
        self.wrap = wrap
        self._put_keyring()
        config = json.dumps({"type": seal_type, "secret_shares": 3, "secret_threshold": 2}).encode()
        self.records |= {
            "core/hsm/barrier-unseal-keys": wrap(json.dumps([base64.b64encode(self.root_key).decode()]).encode()),
            "core/seal-config": config,
        }
        if seal_type != "shamir":
            self.records |= {"core/recovery-config": config, "core/recovery-key": wrap(self.unseal_key)}

    def rotate_key(self):
        """Add a key term, which encrypts all later records."""
        self.term_key = os.urandom(32)
        self.term_keys.append(self.term_key)
        self._put_keyring()

    def _put_keyring(self):
        keys = [{"Term": term, "Value": base64.b64encode(key).decode()} for term, key in enumerate(self.term_keys, 1)]
        frame = encrypt(self.root_key, json.dumps({"Keys": keys}).encode(), b"core/keyring")
        self.records["core/keyring"] = b"\0\0\0\1\2" + frame

    def build_files(self):
        messages = (encode_protobuf({1: key, 2: value}) for key, value in sorted(self.records.items()))
        files = {
            "meta.json": b'{"Index":%d}' % self.raft_index,
            "state.bin": b"".join(encode_varint(len(m)) + m for m in messages),
        }
        sums = [f"{hashlib.sha256(data).hexdigest()}  {name}\n".encode() for name, data in files.items()]
        return files | {"SHA256SUMS": b"".join(sums), "SHA256SUMS.sealed": self.wrap(b"".join(reversed(sums)))}


def pack_snapshot(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return gzip.compress(buffer.getvalue(), 1)


class _ConsentToAll:
    def __contains__(self, path):
        return True


def plan(storage, tmp_path, configuration="", **options):
    """Convert a storage and return the report. `configuration` is added to the new server's."""
    return _take_over(storage, tmp_path, configuration, **options)[0]


def _take_over(storage, tmp_path, configuration, access=OPEN_CEREMONIES, **options):
    directory = Path(tempfile.mkdtemp(dir=tmp_path))
    (directory / "backup.snap").write_bytes(pack_snapshot(storage.build_files()))
    stanzas = f'storage "file" {{ path = "{directory}/data" }}\nlistener "tcp" {{ tls_disable = true }}\n'
    (directory / "server.hcl").write_text(stanzas + access + configuration)
    defaults = {
        "config_paths": [f"{directory}/server.hcl"],
        "environ": {"TMPDIR": str(directory)},
        "read_share": lambda number, _threshold: storage.shares[number - 1],
        "snapshot_path": f"{directory}/backup.snap",
        "now": lambda: START,
    }
    return take_over(TakeoverOptions(**defaults | options)).report, directory / "data"


def list_reasons(report, section="omitted"):
    return {entry["path"]: entry["reason"] for entry in report[section]}


@asynccontextmanager
async def taken_over(storage, tmp_path, configuration="", hold=False, **options):
    """Yield an unsealed node over the result, with its `report` and the extra root token `root`. `hold` skips activation."""
    options |= {"write_target": True, "accepted_omissions": _ConsentToAll()}
    report, data = await asyncio.to_thread(_take_over, storage, tmp_path, configuration, **options)
    node = Node(data)
    node.report = report
    await node.core.start()
    try:
        for share in storage.shares[1:]:
            await node.core.seal_manager.unseal(UnsealBody(key=share))
        await node.core.components.tokens.create_root(token_id="root", path="auth/token/create", display_name="token")
        if not hold:
            await node.request("update", "sys/takeover/activate")
        yield node
    finally:
        await node.core.stop()
