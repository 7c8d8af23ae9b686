"""A path that cannot be inspected is an error wherever its absence would lose data, create a key or skip a guard."""

import io
import os
from types import SimpleNamespace

import pytest
from support.fakes.vault import running_fake
from support.harness.faults.unreachable import create_loop, restrict
from support.takeover.command import create_command, write_files
from support.takeover.storage import SourceStorage

from strongroom_client.errors import SettingsInvalid
from strongroom_client.settings import Settings
from strongroom_client.transports.tls import create_tls_context
from strongroom_cluster.checkpoint import CHECKPOINT_PREFIX, list_checkpoints
from strongroom_cluster.database.port import DatabaseUnreachable
from strongroom_cluster.health.quarantine import MARKER_FILE, Quarantine
from strongroom_cluster.journal import FileJournal
from strongroom_cluster.postgresql.address import ConnectionURLInvalid, parse_connection_url
from strongroom_cluster.postgresql.connection import connect
from strongroom_cluster.raft.disk.quorum_recovery import find_peers_file
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.transfer import require_empty_directory
from strongroom_cluster.unused_directory import has_state
from strongroom_node.agent import outputs
from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.sinks import Sink
from strongroom_node.agent.template.dependencies import FileWrite
from strongroom_node.audit.manager import AuditManager
from strongroom_node.audit.spool import list_segments
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.broker import certificates
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.launcher.project import FILE_NAME, load_selection
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.sources import read_path
from strongroom_node.ha.join.kubeconfig import load_client
from strongroom_node.recovery import rebuild
from strongroom_node.recovery.listing import RecoveryFailed, list_backups
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.seals.static import SealConfigInvalid, read_key
from strongroom_node.server.acme.account import ListenerAccount
from strongroom_node.server.diagnosis.machine import check_directory
from strongroom_node.server.self_init.follower import DEFERRAL_FILE, SelfInitFollower
from strongroom_node.storages.vault_data import reject_vault_directory

LOOP_ERROR = "Too many levels of symbolic links"
CHECKPOINT = f"{CHECKPOINT_PREFIX}{7:020d}"


def put_file(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def run_command(home, *words):
    out, err = io.StringIO(), io.StringIO()
    with running_fake() as vault:
        environment = {"VAULT_ADDR": vault.address, "VAULT_TOKEN": "hvs.test", "HOME": str(home)}
        return run(words, environment, Streams(io.BytesIO(), out, err)), err.getvalue()


def prepare_store(path):
    directory = StoreDirectory(path)
    try:
        directory.prepare()
    finally:
        directory.unlock()


def follow_bootstrap(path):
    SelfInitFollower(SimpleNamespace(cluster=SimpleNamespace(node_id="a")), path)


def load_acme_key(path):
    ListenerAccount._load_own_key(SimpleNamespace(_settings=SimpleNamespace(account_key_file=path / "key")))


def open_audit_spool(path):
    AuditManager.open(SimpleNamespace(spool=SimpleNamespace(directory=path / "spool")))


@pytest.mark.parametrize(
    ("name", "decide"),
    [
        ("store/data.mdb", prepare_store),
        ("journal", prepare_store),
        (f"{CHECKPOINT}/data.mdb", list_checkpoints),
        ("store/data.mdb", has_state),
        ("journal", has_state),
        (MARKER_FILE, Quarantine),
        ("peers.json", find_peers_file),
        ("data", lambda path: require_empty_directory(path / "data")),
        (DEFERRAL_FILE, follow_bootstrap),
        ("key", load_acme_key),
        ("spool", open_audit_spool),
        ("spool", lambda path: list_segments(path / "spool")),
    ],
)
def test_link_that_cannot_be_followed_is_reported_and_kept(tmp_path, name, decide):
    link = create_loop(tmp_path / name)
    with pytest.raises(OSError, match=LOOP_ERROR) as raised:
        decide(tmp_path)
    assert raised.value.filename == str(link)
    assert link.is_symlink()


@pytest.mark.parametrize(
    ("name", "mode", "decide"),
    [
        ("store/data.mdb", 0o600, prepare_store),
        ("store/data.mdb", 0o600, has_state),
        (f"{CHECKPOINT}/data.mdb", 0o600, list_checkpoints),
        (f"journal/{9:020d}.log", 0o300, has_state),
        (f"journal/{9:020d}.log", 0o300, lambda path: FileJournal(path / "journal")),
    ],
)
def test_state_without_permission_is_not_taken_for_an_empty_directory(tmp_path, name, mode, decide):
    file = put_file(tmp_path / name, "state")
    with restrict(file.parent, mode), pytest.raises(PermissionError, match=str(file.parent)):
        decide(tmp_path)
    assert file.read_text() == "state"


def test_broker_does_not_replace_a_key_that_it_cannot_reach(tmp_path):
    link = create_loop(tmp_path / "key")
    with pytest.raises(certificates.BrokerFailed, match="ca_key_file"):
        certificates._load_or_create_key(link)
    assert link.is_symlink()


@pytest.mark.integration
@pytest.mark.parametrize("fault", ["permission", "dangling link"])
def test_takeover_fails_if_it_cannot_reach_a_directory(tmp_path, monkeypatch, fault):
    storage = SourceStorage()
    storage.mount("kv/", "kv").put("a", {"password": "s3cret"})
    take_over = create_command(storage, tmp_path, monkeypatch)
    old = write_files(storage, tmp_path / "vault")
    directory = tmp_path / "vault/logical"
    if fault == "dangling link":
        (tmp_path / "vault/audit").symlink_to("unmounted")
    with restrict(directory, 0o600 if fault == "permission" else 0o700):
        code, _, err = take_over("-yes", old=old)
    assert code != 0
    assert (f"{directory}/" in err and "Permission denied" in err) or "audit is a link to unmounted" in err
    assert not (tmp_path / "data").exists()


def test_configuration_file_behind_a_denied_link_is_named(tmp_path):
    target = put_file(tmp_path / "private/audit.hcl")
    put_file(tmp_path / "config/server.hcl")
    create_loop(tmp_path / "config/.#server.hcl")
    assert len(read_path(tmp_path / "config", {})) == 1
    (tmp_path / "config/audit.hcl").symlink_to(target)
    with restrict(target.parent), pytest.raises(ConfigInvalid, match=r"config/audit\.hcl: Permission denied"):
        read_path(tmp_path / "config", {})


def test_configuration_file_behind_a_dangling_link_is_named(tmp_path):
    put_file(tmp_path / "server.hcl")
    (tmp_path / "directory.hcl").mkdir()
    (tmp_path / ".#server.hcl").symlink_to("editor@host.1")
    assert len(read_path(tmp_path, {})) == 1
    (tmp_path / "audit.hcl").symlink_to("unmounted/audit.hcl")
    with pytest.raises(ConfigInvalid, match=r"audit\.hcl: No such file or directory"):
        read_path(tmp_path, {})


async def test_default_tls_file_of_postgresql_under_another_users_home_is_named(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    with restrict(tmp_path):
        address = parse_connection_url(f"host={tmp_path} user=app password=p sslmode=prefer", {})
        with pytest.raises(DatabaseUnreachable, match=rf"{tmp_path}/\.postgresql/.*: Permission denied; .* HOME"):
            await connect(address, address.servers[0], "test")


def test_vault_data_is_recognized_in_a_directory_that_only_vault_may_enter(tmp_path):
    keyring = put_file(tmp_path / "core/_keyring")
    with restrict(keyring.parent), pytest.raises(ConfigInvalid, match="operator takeover"):
        reject_vault_directory(tmp_path)


def test_unreachable_file_name_does_not_become_a_static_key(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with restrict(tmp_path):
        assert read_key("current_key", "!" * 32)
        with pytest.raises(SealConfigInvalid, match="is the name of a file"):
            read_key("current_key", "/proc/self/cwd/".ljust(32, "!"))


def test_unreachable_directory_is_named_by_its_reader(tmp_path):
    link = create_loop(tmp_path / "loop")
    with pytest.raises(BadRequest, match=f"loop: {LOOP_ERROR}"):
        open_object_store(str(link))
    with pytest.raises(SettingsInvalid, match=f"loop: {LOOP_ERROR.lower()}"):
        create_tls_context(Settings(ca_path=str(link)))
    with pytest.raises(ConnectionURLInvalid, match=f"sslrootcert .* {LOOP_ERROR}"):
        parse_connection_url(f"host=localhost sslmode=verify-full sslrootcert={link}", {})
    with pytest.raises(AgentFailed, match=f"loop: {LOOP_ERROR}"):
        Sink(None, SimpleNamespace(file=SimpleNamespace(path=link / "token"), location="agent.hcl"), None)
    assert f"{link} cannot be written" in check_directory(link / "data").text


def test_agent_does_not_empty_a_file_that_it_cannot_check_for_a_private_key(tmp_path):
    key = put_file(tmp_path / "private/key.pem", "PRIVATE KEY-----")
    (tmp_path / "link").symlink_to(key)
    with restrict(key.parent):
        assert outputs._would_erase_private_key(FileWrite(str(tmp_path / "link"), b"", "", "", 0o600))


def test_project_file_of_a_parent_does_not_replace_an_unreachable_one(tmp_path, monkeypatch):
    put_file(tmp_path / FILE_NAME, "invalid")
    file = put_file(tmp_path / "shop" / FILE_NAME)
    monkeypatch.chdir(file.parent)
    with restrict(file.parent), pytest.raises(UsageFailed, match=f"{file}: Permission denied"):
        load_selection("")


def test_recovery_from_a_url_does_not_need_the_working_directory(tmp_path, monkeypatch):
    (tmp_path / "backups").mkdir()
    monkeypatch.chdir(put_file(tmp_path / "home/file").parent)
    with restrict(tmp_path / "home"), pytest.raises(RecoveryFailed, match="has no scheduled snapshot"):
        list_backups(f"file://{tmp_path}/backups", "")


def test_recovery_from_a_file_warns_if_it_cannot_list_later_snapshots(tmp_path):
    with restrict(tmp_path, 0o100):
        (warning,) = rebuild._describe_later_files(tmp_path / "daily-20990101T000000Z-1.snap")
    assert warning == f"cannot check {tmp_path} for a later snapshot: Permission denied"


@pytest.mark.integration
def test_import_fails_if_it_cannot_enter_a_folder(tmp_path):
    put_file(tmp_path / "files/a.env", "A=1")
    file = put_file(tmp_path / "files/shop/b.env", "B=1")
    with restrict(file.parent, 0o644):
        code, err = run_command(tmp_path, "kv", "import", "-yes", "secret/", str(tmp_path / "files"))
    assert (code, err) == (1, f"Nothing was imported. {file}: Permission denied\n")


@pytest.mark.integration
@pytest.mark.parametrize("words", ["kv import secret/ {}", "debug -output={}/out", "operator backup now -to={}"])
def test_command_names_a_path_that_it_cannot_inspect(tmp_path, words):
    link = create_loop(tmp_path / "loop")
    code, err = run_command(tmp_path, *words.format(link).split())
    assert code == 1
    assert err.startswith(f"Error: {link}")
    assert err.endswith(f": {LOOP_ERROR}\n")


@pytest.mark.integration
def test_optional_files_under_another_users_home_are_skipped(tmp_path):
    with restrict(tmp_path):
        with pytest.raises(OSError, match="KUBERNETES_SERVICE_HOST"):
            load_client("", {"HOME": str(tmp_path)})
        code, err = run_command(tmp_path, "run", "-path=secret/a", "--", f"{tmp_path}{os.sep}program")
    assert (code, "command not found" in err) == (127, True), err
