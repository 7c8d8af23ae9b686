"""The flags of `operator takeover -catch-up`, and a source with auto-unseal."""

import io
import os

import pytest
from support.servers.server import free_port
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node
from support.takeover.storage import encode_protobuf, encrypt

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_storage import process_memory

pytestmark = pytest.mark.integration


def run_command(*flags):
    """Run the command against a closed port, and return its exit code and standard error."""
    environment = {"VAULT_ADDR": f"http://127.0.0.1:{free_port()}", "VAULT_TOKEN": "t", "VAULT_MAX_RETRIES": "0"}
    errors = io.StringIO()
    code = run(["operator", "takeover", "-catch-up", *flags], environment, Streams(io.BytesIO(), io.StringIO(), errors))
    return code, errors.getvalue()


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-yes"], "needs -from-snapshot"),
        ([f"-from-snapshot={__file__}", "-config=server.hcl"], "takes no -config"),
        ([f"-from-snapshot={__file__}.missing"], "No such file"),
        ([f"-from-snapshot={__file__}", "-omit=a/"], "Error catching up"),
        ([f"-from-snapshot={__file__}", "-yes"], "safe to repeat"),
    ],
)
def test_failed_command_exits_with_1_and_names_the_cause(flags, message):
    code, errors = run_command(*flags)
    assert (code, message in errors) == (1, True), errors


@pytest.fixture
def source(tmp_path):
    """A source with a static seal, which `old.hcl` configures."""
    source, key = LiveSource(), os.urandom(32)
    source.use_seal("static", lambda plaintext: encode_protobuf({1: encrypt(key, plaintext), 5: {3: "one"}}))
    (tmp_path / "old.hcl").write_text(f'seal "static" {{\ncurrent_key_id = "one"\ncurrent_key = "{key.hex()}"\n}}')
    return source


@pytest.mark.smoke
async def test_source_with_auto_unseal_catches_up_without_its_seal_but_unauthenticated(source, tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    async with held_node(source, source.save_snapshot(), tmp_path, old_config=[f"{tmp_path}/old.hcl"]) as node:
        source.write_secret("a", "new")
        data = await node.catch_up(source.save_snapshot())
        assert (data["authenticated"], await node.read_secret("a")) == (False, "new")


def test_from_config_authenticates_the_snapshot_before_it_is_sent(source, tmp_path, monkeypatch):
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    flags = (f"-from-snapshot={tmp_path}/final.snap", f"-from-config={tmp_path}/old.hcl", "-yes")
    (tmp_path / "final.snap").write_bytes(source.save_snapshot())
    assert "safe to repeat" in run_command(*flags)[1]
    wrap = source.wrap
    source.wrap = lambda _checksums: wrap(b"other checksums")
    (tmp_path / "final.snap").write_bytes(source.save_snapshot())
    assert "the snapshot was modified" in run_command(*flags)[1]
