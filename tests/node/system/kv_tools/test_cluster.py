"""`kv move`, `kv undo` and `secrets restore` on real clusters: through the CLI, and during failovers."""

import io
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime

import pytest
from support.harness.clusters.cluster import NoResponse, running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.kv_tools import build_policy
from support.harness.manual import PROJECT, read_steps, run_steps
from support.servers.server import BINARY

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration

MARKED = "marked-s3cret-value"
HIDDEN = "hidden-name"


def start_cluster(folder, **options):
    extra = f'audit_file_dirs = ["{folder}"]\n'
    return running_cluster(folder, extra=extra, **options)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kv-tools")
    with start_cluster(folder, count=2, binary=write_workers_only_command(folder)) as running:
        leader = running.leader()
        running.root(
            leader, "POST", "sys/audit/file", {"type": "file", "options": {"file_path": f"{folder}/audit.log"}}
        )
        running.root(leader, "POST", "sys/mounts/secret", {"type": "kv-v2"})
        running.wait(lambda: all(map(workers, running)), "every node has workers")
        yield running


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def strongroom(cluster, tmp_path):
    """Run a command against the standby. No value may appear in its output, or in logs, audit entries or metrics."""

    def run_command(*words, token=cluster.token, stderr_type=io.StringIO):
        out, err = io.StringIO(), stderr_type()
        environment = {"VAULT_ADDR": cluster.standbys()[0].address, "VAULT_TOKEN": token, "HOME": str(tmp_path)}
        code = run(list(words), environment, Streams(io.BytesIO(), out, err))
        text = out.getvalue() + err.getvalue()
        assert not any(secret in text for secret in (MARKED, HIDDEN, token))
        return code, text

    yield run_command
    last_path = f"secret/data/last/{tmp_path.name}"
    cluster.leader().request("GET", last_path, token=cluster.token)
    cluster.wait(lambda: last_path in (cluster.folder / "audit.log").read_text(), "the audit entries are delivered")
    logs = [node.log for node in cluster] + [(cluster.folder / "audit.log").read_text()]
    metrics = [json.dumps(cluster.root(node, "GET", "sys/metrics").body) for node in cluster]
    assert not any(MARKED in text for text in (*logs, *metrics))


def put(cluster, *names):
    for name in names:
        cluster.root(cluster.leader(), "POST", f"secret/data/{name}", {"data": {"password": MARKED}})


def create_token(cluster, name, rules):
    cluster.root(cluster.leader(), "POST", f"sys/policies/acl/{name}", {"policy": build_policy(rules)})
    body = {"policies": [name], "display_name": name}
    return cluster.root(cluster.leader(), "POST", "auth/token/create", body).body["auth"]["client_token"]


def wait_for_audit(cluster, tool_path, path_part, count):
    """Return the type, operation and path of the entries that a tool wrote for the paths that contain `path_part`."""
    entries = []

    def is_delivered():
        lines = (cluster.folder / "audit.log").read_text().rpartition("\n")[0].splitlines()
        records = [json.loads(line) for line in lines]
        requests = [(record["type"], record["request"]) for record in records if "request" in record]
        prefixes = tuple(request["id"] + "." for _, request in requests if request["path"] == tool_path)
        entries[:] = [
            (kind, request["operation"], request["path"])
            for kind, request in requests
            if request["id"].startswith(prefixes) and path_part in request["path"]
        ]
        return len(entries) >= count

    cluster.wait(is_delivered, "the audit entries are delivered")
    return entries


def test_documented_examples_run_unchanged(cluster, tmp_path):
    path = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
    environment = {"PATH": path, "VAULT_ADDR": cluster.standbys()[0].address, "VAULT_TOKEN": cluster.token}
    run_steps(read_steps(PROJECT / "docs" / "operations" / "secret-tools.md"), tmp_path, environment)


def test_a_move_is_audited_for_each_secret_and_a_denial_names_its_path(cluster, strongroom):
    put(cluster, "m/from/a", "m/from/b", f"m/private/{HIDDEN}")
    rules = {"sys/move": "update", "secret/metadata/m/*": "list read delete", "secret/data/m/to/*": "create"}
    token = create_token(cluster, "mover", rules | {"secret/data/m/from/*": "read", "secret/data/m/private/*": "deny"})
    code, text = strongroom("kv", "move", "-yes", "secret/m/from/", "secret/m/other/", token=token)
    assert (code, 'lacks "create" on secret/data/m/other/a' in text) == (2, True)
    hint = text.partition("To see why: strongroom ")[2].splitlines()[0]
    assert (hint, strongroom(*hint.split(), token=token)[0]) == ("policy explain create secret/data/m/other/a", 3)
    code, text = strongroom("kv", "move", "-yes", "secret/m/private/", "secret/m/to/", token=token)
    assert (code, "every secret below secret/m/private/" in text, "To see why" in text) == (2, True, False)
    code, text = strongroom("kv", "move", "-format=json", "secret/m/from/", "secret/m/to/", token=token)
    assert (code, json.loads(text)["secrets"], json.loads(text)["applied"]) == (2, 2, False)
    code, text = strongroom("kv", "move", "-format=json", "-yes", "secret/m/from/", "secret/m/to/", token=token)
    assert (code, json.loads(text)["secrets"], json.loads(text)["applied"]) == (0, 2, True)
    accesses = [(("delete", f"secret/metadata/m/from/{n}"), ("create", f"secret/data/m/to/{n}")) for n in "ab"]
    expected = [(kind, *access) for kind in ("request", "response") for pair in accesses for access in pair]
    assert wait_for_audit(cluster, "sys/move", "/m/", 8) == expected
    assert "token-mover" in strongroom("audit", "find", "secret/m/to/a")[1]


def test_a_batched_copy_shows_its_progress_on_a_terminal(cluster, strongroom):
    put(cluster, "b/0/secret")
    for number in range(9):  # doubles the folder each time
        assert strongroom("kv", "copy", "-yes", f"secret/b/{number}/", f"secret/b/{number + 1}/copy/")[0] == 0
        assert strongroom("kv", "move", "-yes", f"secret/b/{number}/", f"secret/b/{number + 1}/move/")[0] == 0
    command = ("kv", "copy", "-batched", "-yes", "secret/b/9/", "secret/b/10/")
    code, text = strongroom(*command, stderr_type=Terminal)
    assert (code, "Copied 512 secrets with 512 versions" in text, "0 of 512 secrets" in text) == (0, True, True)
    assert "Already copied: 512 secrets." in strongroom(*command)[1]


def test_undo_lists_unrestorable_secrets_and_needs_the_partial_flag_or_a_snapshot(cluster, strongroom, tmp_path):
    put(cluster, "u/changed", "u/destroyed", f"u/{HIDDEN}")
    to, snapshot = f"-to={datetime.now(UTC).isoformat()}", str(tmp_path / "backup.snap")
    assert strongroom("operator", "raft", "snapshot", "save", snapshot)[0] == 0
    put(cluster, "u/changed", f"u/{HIDDEN}")
    cluster.root(cluster.leader(), "POST", "secret/destroy/u/destroyed", {"versions": [1]})
    rules = {"sys/undo*": "update sudo", "secret/+/u/*": "list read update", f"secret/data/u/{HIDDEN}": "deny"}
    token = create_token(cluster, "undoer", rules)
    code, text = strongroom("kv", "undo", to, "-yes", "secret/u/", token=token)
    assert (code, text.count("PROBLEM"), "Nothing was changed" in text) == (2, 2, True)
    assert strongroom("kv", "undo", to, "-partial", "secret/u/", token=token)[0] == 2
    code, text = strongroom("kv", "undo", to, "-partial", "-yes", "secret/u/", token=token)
    *_, conclusion, warning = text.splitlines()
    assert (code, conclusion) == (0, "Success! Changed 1 secret. Skipped 2 problems.")
    assert warning == 'WARNING! removed secrets are skipped where the token lacks "create" on secret/data/u/*.'
    assert wait_for_audit(cluster, "sys/undo", "/u/", 2) == [
        (kind, "update", "secret/data/u/changed") for kind in ("request", "response")
    ]
    code, text = strongroom(
        "kv", "undo", to, f"-from={snapshot}", "-partial", "-yes", "-format=json", "secret/u/", token=token
    )
    changes = json.loads(text.partition(warning)[0])["changes"]
    assert (code, [change["path"] for change in changes]) == (0, ["secret/u/destroyed"])
    assert cluster.root(cluster.leader(), "GET", "secret/data/u/destroyed").data["data"] == {"password": MARKED}
    code, text = strongroom("kv", "undo", to, "secret/u/changed", token=token)
    assert (code, text.startswith("Nothing to change.\nUndo does not reverse a move.")) == (0, True)
    assert strongroom("kv", "move", "-yes", "secret/u/changed", "secret/u/renamed")[0] == 0
    assert "kv move -yes secret/u/renamed secret/u/changed" in strongroom("kv", "undo", to, "secret/u/changed")[1]


def test_the_mount_flag_applies_to_each_path(cluster, strongroom):
    to = f"-to={datetime.now(UTC).isoformat()}"
    put(cluster, "flag/a/db")
    assert (
        "from secret/flag/a/ to secret/flag/b/"
        in strongroom("kv", "move", "-mount=secret", "-yes", "flag/a/", "flag/b")[1]
    )
    assert strongroom("kv", "copy", "-mount=secret/", "-yes", "flag/b/db", "flag/c/")[0] == 0
    assert "secret/flag/c/db" in strongroom("kv", "find", "-mount=secret", "-path=flag", "c/*b")[1]
    assert "Changed 2 secrets" in strongroom("kv", "undo", "-mount=secret", to, "-yes", "flag/")[1]


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        ("kv undo secret/", 1, "Specify a time with -to"),
        ("kv undo -to=25:00 secret/", 1, "-to must be a duration"),
        ("kv undo -to=0:00 secret/none/", 2, "there is no secret at secret/none/"),
        ("kv undo -from=/none.snap secret/", 2, "no such file"),
        (f"kv undo -from={os.devnull} secret/", 2, "no snapshot provided"),
        ("kv copy secret/none secret/other", 2, "there is no secret at secret/none"),
        ("kv move secret/data/dev/ secret/prod/", 2, 'specify the path without "data/": secret/dev/'),
        ("kv undo -to=1s secret/metadata/dev/", 2, 'specify the path without "metadata/": secret/dev/'),
        ("kv find -path=secret/data/dev", 2, "Specify -path without data/"),
        ("secrets restore -yes", 1, "Specify the PATH"),
        ("secrets restore none", 2, "the trash has no mount from none/"),
    ],
)
def test_invalid_command_fails_with_the_expected_exit_code_and_error_message(strongroom, words, code, message):
    result = strongroom(*words.split())
    assert (result[0], message in result[1]) == (code, True), result


def test_restore_prints_its_plan_and_applies_it_only_with_the_yes_flag(cluster, strongroom):
    cluster.root(cluster.leader(), "POST", "sys/mounts/old", {"type": "kv"})
    cluster.root(cluster.leader(), "POST", "old/db", {"password": MARKED})
    assert strongroom("secrets", "disable", "old")[0] == 0
    assert "old/" in [
        mount["path"] for mount in json.loads(strongroom("secrets", "restore", "-format=json")[1])["mounts"]
    ]
    for flags, code, status in (((), 2, 404), (("-yes",), 0, 200)):
        assert strongroom("secrets", "restore", "-to=new", *flags, "old/")[0] == code
        assert [node.request("GET", "new/db", token=cluster.token).status for node in cluster] == [status] * 2


@pytest.mark.parametrize(
    ("create", "delete", "group", "name", "trash_path"),
    [
        ("secrets enable -path=gone kv", "secrets disable gone", "secrets", "gone", "sys/trash/mounts/gone"),
        ("auth enable -path=gone userpass", "auth disable gone", "auth", "gone", "sys/trash/auth/gone"),
        ("namespace create ex", "namespace delete ex", "namespace", "ex", "sys/trash/namespaces/ex"),
    ],
)
def test_deletion_names_the_commands_that_restore_and_erase_it(
    cluster, strongroom, create, delete, group, name, trash_path
):
    assert strongroom(*create.split())[0] == 0
    code, text = strongroom(*delete.split())
    assert (code, '"strongroom trash restore ' in " ".join(text.split())) == (0, True)
    cluster.wait(lambda: f"\n{name}/ " in strongroom(group, "restore")[1], "it is in the trash")
    assert [strongroom(group, "restore", *flags, name)[0] for flags in ((), ("-yes",), ("-yes",))] == [2, 0, 2]
    assert [strongroom(*words)[0] for words in (delete.split(), ("delete", trash_path))] == [0, 0]
    assert f"\n{name}/ " not in strongroom(group, "restore")[1]


def test_nested_namespace_is_restored_by_its_path(strongroom):
    for words in ("create up", "create up/down", "delete up/down", "delete up"):
        assert strongroom("namespace", *words.split())[0] == 0
    assert "deleted children" in strongroom("namespace", "restore", "-yes", "up")[1]
    assert strongroom("namespace", "restore", "-yes", "up/down")[0] == 0
    assert strongroom("namespace", "lookup", "up/down")[0] == 0


def test_metadata_delete_warns_of_the_trash_and_an_erasure_is_audited_for_each_secret(cluster, strongroom):
    put(cluster, "leaked/a", "leaked/b")
    for words in ("kv metadata delete secret/leaked/a", "delete secret/metadata/leaked/b"):
        assert "stays in the trash" in strongroom(*words.split())[1]
    assert strongroom("delete", "sys/trash/secrets/secret/leaked/", "recursive=true")[0] == 0
    assert strongroom("delete", "sys/trash/secrets/secret/leaked/a")[0] == 2
    audit_log = cluster.folder / "audit.log"
    cluster.wait(lambda: "secret/destroy/leaked/b" in audit_log.read_text(), "the erasure is audited")


# --- atomicity under load and failover

NAMES = [f"{number // 50}/{number}" for number in range(500)]
FOLDERS = ("secret/a/", "secret/b/", "other/c/")


def build_path(prefix, folder, name=""):
    return folder.replace("/", f"/{prefix}/", 1) + name


class Load:
    """Writes a counter, and lists both mounts on every node. Each listing is one consistent view of a mount."""

    def __init__(self, cluster):
        self.cluster, self.is_done = cluster, threading.Event()
        self.listing_count, self.partial_listings = 0, []

    def run(self):
        complete = [{f"{folder[-2:]}{name}" for name in NAMES} for folder in FOLDERS]
        while not self.is_done.wait(0.05):
            for node in self.cluster.running():
                with suppress(NoResponse):
                    node.request("POST", "secret/data/counter", {"data": {"n": 1}}, self.cluster.token, seconds=1)
                    for mount, allowed in (("secret", complete[:2]), ("other", complete[2:])):
                        reply = node.request("SCAN", f"{mount}/metadata/", token=self.cluster.token, seconds=1)
                        if reply.status == 200 and (names := set(reply.data["keys"]) - {"counter"}):
                            self.listing_count += 1
                            self.partial_listings += [] if names in allowed else [names]


def read_folder(cluster, folder, names):
    leader = cluster.leader()
    with ThreadPoolExecutor(4) as threads:
        paths = [build_path("metadata", folder, name) for name in names]
        paths += [build_path("data", folder, name) + "?version=1" for name in names[::5]]
        return [reply.data for reply in threads.map(lambda path: cluster.root(leader, "GET", path), paths)]


def find_folder(cluster):
    """Return the one folder that has secrets."""
    leader = cluster.leader()
    statuses = {
        folder: leader.request("LIST", build_path("metadata", folder), token=cluster.token).status for folder in FOLDERS
    }
    assert sorted(statuses.values()) == [200, 404, 404]
    return min(statuses, key=statuses.get)


def test_folder_move_is_atomic_for_readers_even_if_the_leader_is_killed(tmp_path):
    with start_cluster(tmp_path) as cluster, ThreadPoolExecutor(5) as threads:
        leader = cluster.leader()
        for mount in ("secret", "other"):
            cluster.root(leader, "POST", f"sys/mounts/{mount}", {"type": "kv-v2"})
        paths = [build_path("data", FOLDERS[0], name) for name in NAMES + NAMES[::5]]
        list(threads.map(lambda path: cluster.root(leader, "POST", path, {"data": {"path": path}}), paths))
        expected, sample = (read_folder(cluster, FOLDERS[0], names) for names in (NAMES, NAMES[::25]))
        load = Load(cluster)
        loading = threads.submit(load.run)
        try:
            # The delays aim at the scan, the replication and the response. Every outcome must be complete.
            for kill_delay_seconds in (None, 0.005, None, 0.03, None, 0.1):
                leader, source = cluster.leader(), find_folder(cluster)
                target = FOLDERS[(FOLDERS.index(source) + 1) % 3]
                moving = threads.submit(
                    leader.request, "POST", "sys/move", {"from": source, "to": target}, cluster.token
                )
                if kill_delay_seconds is not None:
                    load.is_done.wait(kill_delay_seconds)
                    cluster.kill(leader)
                    cluster.start(leader)
                    cluster.unseal(leader)
                is_acknowledged = moving.exception() is None and moving.result().status == 200
                assert is_acknowledged or kill_delay_seconds is not None
                folder = find_folder(cluster)
                assert folder == target if is_acknowledged else folder in {source, target}
                assert read_folder(cluster, folder, NAMES[::25]) == sample
        finally:
            load.is_done.set()
        loading.result()
        assert read_folder(cluster, folder, NAMES) == expected
        assert (load.listing_count > 0, load.partial_listings) == (True, [])
