"""A handback in this process, and the records that it wrote."""

import asyncio
import base64
import json
import tempfile
from pathlib import Path

from support.samples.snapshot import save_snapshot

from strongroom_node.handback.run import HandbackOptions, hand_back
from strongroom_node.takeover.keyring import decrypt_keyring
from strongroom_node.takeover.seal_blob import decode_seal_blob


class _ConsentToAll:
    def __contains__(self, path):
        return True


class Returned:
    """The decrypted `records` of a result, and the reasons in its report by path: `omitted` and `changed`."""

    def __init__(self, directory: Path, unseal_key: bytes, report):
        self.directory, self.report = directory, report
        self.omitted = {entry["path"]: entry["reason"] for entry in report["omitted"]}
        self.changed = {}
        for entry in report["changed"]:
            self.changed[entry["path"]] = f"{self.changed.get(entry['path'], '')}\n{entry['reason']}".strip()
        raw = {
            str(path.with_name(path.name[1:]).relative_to(directory)): base64.b64decode(
                json.loads(path.read_bytes())["Value"]
            )
            for path in directory.rglob("_*")
            if path.is_file()
        }
        (root_key,) = json.loads(decode_seal_blob(raw.pop("core/hsm/barrier-unseal-keys")).decrypt(unseal_key))
        keyring = decrypt_keyring(base64.b64decode(root_key), raw.pop("core/keyring"))
        self.seal_config = json.loads(raw.pop("core/seal-config"))
        self.records = {key: keyring.decrypt(key.encode(), frame) for key, frame in raw.items()}

    def read_json(self, key):
        return json.loads(self.records[key])

    @property
    def mounts(self):
        """Return the root namespace's table entries by API path."""
        tables = ("core/mounts", "core/local-mounts", "core/auth", "core/local-auth")
        documents = [self.read_json(key) for key in self.records if key.startswith(tables)]
        entries = [entry for document in documents for entry in document.get("entries", [document])]
        return {"auth/" * (entry["table"] == "auth") + entry["path"]: entry for entry in entries}

    def list_records(self, mount_path):
        """Return a mount's records by their relative keys."""
        prefix = f"{'auth' if mount_path.startswith('auth/') else 'logical'}/{self.mounts[mount_path]['uuid']}/"
        return {key.removeprefix(prefix): value for key, value in self.records.items() if key.startswith(prefix)}


async def hand_back_node(node, tmp_path, target="vault", **options) -> Returned:
    """Hand back a node of `running_raft_node`, with consent to every omission."""
    directory = Path(tempfile.mkdtemp(dir=tmp_path))
    (directory / "ours.snap").write_bytes(await save_snapshot(node))
    options = HandbackOptions(
        snapshot_path=f"{directory}/ours.snap",
        directory=f"{directory}/files",
        environ={"TMPDIR": str(directory)},
        read_share=lambda _number, _threshold: node.share,
        is_openbao=target == "openbao",
        write_target=True,
        accepted_omissions=_ConsentToAll(),
        **options,
    )
    result = await asyncio.to_thread(hand_back, options)
    return Returned(directory / "files", base64.b64decode(node.share), result.report)
