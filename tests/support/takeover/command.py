"""`operator takeover` in this process, on a storage that is built from records."""

import base64
import io
import json

from support.harness.node import Node
from support.takeover.storage import pack_snapshot

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_storage import process_memory


def create_command(storage, tmp_path, monkeypatch):
    """Return a function that runs the command into `tmp_path/data`, and checks that it leaves no secret or scratch file."""
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    (tmp_path / "tmp").mkdir()

    def run_command(
        *flags, keys=None, snapshot=None, old="", stdin=None, new=f'"file" {{ path = "{tmp_path}/data" }}', seal=""
    ):
        (tmp_path / "new.hcl").write_text(f'storage {new}\nlistener "tcp" {{ tls_disable = true }}\n{seal}')
        (tmp_path / "old").write_bytes(old.encode() or snapshot or pack_snapshot(storage.build_files()))
        words = [f"-config={tmp_path}/new.hcl", f"-from-{'config' if old else 'snapshot'}={tmp_path}/old", *flags]
        stdin = stdin or io.BytesIO("\n".join(storage.shares[:2] if keys is None else keys).encode())
        out, err = io.StringIO(), io.StringIO()
        code = run(["operator", "takeover", *words], {"TMPDIR": f"{tmp_path}/tmp"}, Streams(stdin, out, err))
        assert not list((tmp_path / "tmp").iterdir())
        assert "s3cret" not in out.getvalue() + err.getvalue()
        assert not any(b"s3cret" in file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())
        return code, out.getvalue(), err.getvalue()

    return run_command


async def assert_unseals(storage, tmp_path):
    """Unseal the result with other shares than the command has read."""
    node = Node(tmp_path / "data")
    await node.core.start()
    try:
        for share in storage.shares[1:]:
            await node.core.seal_manager.unseal(UnsealBody(key=share))
        assert "kv/" in node.core.components.mounts.all()
    finally:
        await node.core.stop()


def write_files(storage, directory):
    """Write a `file` storage, and return the old server's configuration."""
    for key, value in storage.records.items():
        (directory / key).parent.mkdir(parents=True, exist_ok=True)
        (directory / key).with_name("_" + key.rpartition("/")[2]).write_text(
            json.dumps({"Value": base64.b64encode(value).decode()})
        )
    return f'storage "file" {{ path = "{directory}" }}\nunknown_setting = 1\n'
