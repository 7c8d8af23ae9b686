"""`operator backup`, `recover` and `activate` against real servers."""

import io
import json
import re
import shlex

import pytest
from support.fakes.gcp.storage import running_gcs
from support.harness.clusters.cluster import PATIENT, SHAMIR, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.servers import released
from support.servers.buckets.azurite import running_azurite
from support.servers.buckets.seaweedfs import running_s3

from strongroom_node.cli.backups.settings import CREDENTIAL_FIELDS, OBJECT_STORES
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration


class Operator:
    """Runs command lines against one node."""

    def __init__(self, cluster, node) -> None:
        self.environment = {"HOME": str(node.folder), "VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token}

    def run(self, line: str, *, code: int = 0, stdin: str = "") -> str:
        """Return both output streams of a command, which must exit with `code`."""
        output = io.StringIO()
        words = shlex.split(line.removeprefix("strongroom "))
        result = run(words, self.environment, Streams(io.BytesIO(stdin.encode()), output, output))
        assert result == code, output.getvalue()
        return output.getvalue()

    def find_example(self, command: str, ending: str) -> str:
        """Return the example in a command's help that has this ending."""
        return re.search(rf"\$ (strongroom .*{ending})$", self.run(f"{command} -help"), re.MULTILINE)[1]

    def restrict_to(self, command: str) -> None:
        """Continue with a token that has only the policy that a command prints."""
        self.run("policy write printed -", stdin=self.run(f"{command} -output-policy"))
        self.environment["VAULT_TOKEN"] = self.run("token create -field=token -policy=printed -no-default-policy")


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups"


def running_server(directory, count=1, **options):
    return running_cluster(
        directory.parent, count, extra=f'snapshot_dirs = ["{directory}"]\n', environment=PATIENT, **options
    )


def test_new_user_schedules_backups_and_recovers_lost_data_with_only_the_help(directory, monkeypatch):
    with running_server(directory, seal=SHAMIR) as cluster:
        node = cluster.leader()
        monkeypatch.chdir(node.folder)  # which has server.hcl
        user = Operator(cluster, node)
        assert re.search(r"operator .*back up and recover", user.run("-help"))
        assert re.search(r"backup +Schedule backups", user.run("operator -help"))
        assert "operator backup schedule" in user.run(user.find_example("operator backup status", "status"), code=4)
        schedule = user.find_example("operator backup schedule", "/mnt/backups")
        assert "snapshot_dirs" in user.run(schedule.replace("/mnt/backups", str(node.folder)), code=2)
        assert "daily: good" in user.run(schedule.replace("/mnt/backups", str(directory)))
        user.run("secrets enable kv")
        user.run("kv put kv/last password=s3cret")
        output = user.run(user.find_example("operator backup now", "now"))
        recover = re.search(r"To recover: +(.*)", output)[1]

        cluster.kill(node)
        cluster.wipe(node)
        shares = "\n".join(cluster.shares[:2])
        assert "add -yes" in user.run(recover, code=2, stdin=shares)
        next_steps = user.run(f"{recover} -yes", stdin=shares)
        cluster.start(node)
        cluster.unseal(node)
        cluster.leader()
        assert user.run("kv get -field=password kv/last") == "s3cret"

        assert "on hold" in user.run("operator backup now", code=4)
        activate, status = re.findall(r"strongroom operator .*", next_steps)
        assert "Success!" in user.run(activate)
        assert "Nothing was changed" in user.run(activate)
        assert "daily: good" in user.run(status)
        assert "sys/" not in output + next_steps


def test_status_notices_at_once_that_the_backups_were_deleted(directory):
    with running_server(directory) as cluster:
        user = Operator(cluster, cluster.leader())
        user.run(f"operator backup schedule daily -to={directory}")
        directory.rename(directory.with_name("deleted"))  # atomic, because the log archive is being written
        assert "daily: good" not in user.run("operator backup status", code=4)

        inside = f"{cluster.leader().data}/snapshots/x"
        output = user.run(f"operator backup schedule inside -to={inside} -archive-log=false", code=3)
        assert "would be lost with it" in output
        assert "but no write after it" in user.run("operator backup schedule inside -retain=3", code=3)


def test_every_command_explains_that_file_storage_has_no_backups(directory):
    with running_server(directory, storage="file") as cluster:
        user = Operator(cluster, cluster.leader())
        (file := directory / "any.snap").write_bytes(b"any")
        for command in (
            f"backup schedule daily -to={directory}", "backup status", "backup list", "backup delete daily",
            "backup now", f"backup now -to={directory}", f"raft snapshot save {file}", f"raft snapshot restore {file}",
            f"raft snapshot verify {file}", f"drill recovery -from={directory}",
        ):  # fmt: skip
            output = user.run(f"operator {command}", code=1 if command.startswith("drill") else 2)
            assert "stop the server and copy its storage directory" in output, command


@pytest.mark.parametrize(
    ("storage", "commit"),
    [
        ("raft", ""),
        pytest.param("postgresql", "", marks=[pytest.mark.interop, pytest.mark.slow]),
        pytest.param("raft", released.PREVIOUS, marks=pytest.mark.slow),
    ],
)
def test_commands_work_through_a_standby_with_the_policies_that_they_print(directory, tmp_path, storage, commit):
    options = {"binary": released.unpack(tmp_path, commit)} if commit else {}
    with running_storage(storage) as stanza, running_server(directory, 2, storage=stanza, **options) as cluster:

        def run_restricted(command):
            user = Operator(cluster, cluster.standbys()[0])
            user.restrict_to(f"operator backup {command}")
            return json.loads(user.run(f"operator backup {command} -format=json"))

        assert run_restricted(f"schedule daily -to={directory} -archive-interval=1s")["result"] == "good"
        assert run_restricted("schedule daily -retain=9")["result"] == "good"
        assert [(each["name"], each["retain"]) for each in run_restricted("list")] == [("daily", 9)]
        before = run_restricted("status")["schedules"][0]["status"]["archived_index"]
        assert run_restricted("now")["schedules"][0]["status"]["archived_index"] > before
        saved = run_restricted(f"now -to={tmp_path}")
        assert (saved["result"], saved["file"].startswith(f"{tmp_path}/strongroom-")) == ("good", True)
        assert run_restricted("delete daily")["destination"] == str(directory)
        assert run_restricted("list") == []


@pytest.mark.interop
@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "running_store"), [("s3", running_s3), ("az", running_azurite), ("gs", running_gcs)]
)
def test_bucket_is_scheduled_with_credentials_from_standard_input(directory, scheme, running_store):
    with running_store() as store, running_server(directory) as cluster:
        bucket = store.create_bucket()
        fields = store.build_fields(bucket)
        names = [name for name in OBJECT_STORES[scheme].fields if name in fields]
        settings = " ".join(f"{name}={'-' if name in CREDENTIAL_FIELDS else fields[name]}" for name in names)
        secret = "".join(fields[name] for name in names if name in CREDENTIAL_FIELDS)
        user = Operator(cluster, cluster.leader())
        output = user.run(f"operator backup schedule offsite -to={scheme}://{bucket}/prod {settings}", stdin=secret)
        assert "offsite: good" in output
        assert f"-from={scheme}://{bucket}/prod" in output
        assert "offsite: good" in user.run("operator backup schedule offsite -retain=3")
        assert not secret or secret not in output + user.run("operator backup list -format=json")
