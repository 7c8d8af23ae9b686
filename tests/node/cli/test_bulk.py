"""Commands that send a request for each of many items: concurrency, failures, rate limits and prompts."""

import json
import signal
import subprocess
import threading
from types import SimpleNamespace

import pytest
from support.fakes.vault import FakeResponse, FakeVault, running_fake
from support.servers.server import BINARY

from strongroom_client.request import APPROVAL_HEADER
from strongroom_node.cli import bulk
from strongroom_node.cli.commands import passkey
from strongroom_node.cli.launcher.program import Program

NAMES = [f"s{number:02}" for number in range(65)]
"""One secret that goes alone, and eight groups of eight."""
SECOND_GROUP = NAMES[9:17]
EXPORT = ("kv", "export", "-yes", "kv/app/", "out")
IMPORT = ("kv", "import", "-yes", "kv/app/", "in")
DENY = "sys/control-group/deny"
WAIT_SECONDS = 30


def respond_with(status, body=None, **headers):
    return FakeResponse(status, json.dumps(body or {"errors": ["no"]}).encode(), headers)


def hold_for_approval(name):
    wrap_info = {"token": f"token-{name}", "accessor": f"accessor-{name}", "ttl": 60}
    return FakeResponse(200, json.dumps({"wrap_info": wrap_info}).encode(), {APPROVAL_HEADER: "pending"})


class FakeFolder(FakeVault):
    """Serves a KV folder. `overrides` has the next responses for a method and a name, which have no effect."""

    def __init__(self):
        super().__init__(keeps_alive=True)
        self.secrets = {name: {name.upper(): "old"} for name in NAMES}
        self.overrides = {}
        self.on_request = lambda method, name: None
        self.set_version(2)
        self.add_response("GET", "kv/metadata/app", {"data": {"keys": NAMES}})
        self.add_response("PUT", DENY, status=204)

    def set_version(self, version):
        self.version = version
        mount = respond_with(200, {"data": {"path": "kv/", "type": "kv", "options": {"version": str(version)}}})
        for path in ("kv/app", "kv/app/s00"):
            self.responses["GET", f"sys/internal/ui/mounts/{path}"] = [mount]

    def respond(self, request):
        name = request.path.rpartition("/")[2]
        if name not in self.secrets or not request.path.startswith("kv/"):
            return super().respond(request)
        self.on_request(request.method, name)
        if overrides := self.overrides.get((request.method, name)):
            return overrides.pop(0)
        if request.method == "PUT":
            self.secrets[name] = request.json["data"] if self.version == 2 else request.json
            return FakeResponse(204)
        data = self.secrets[name]
        return respond_with(200, {"data": {"data": data, "metadata": {"version": 1}} if self.version == 2 else data})

    def list_names(self, method):
        paths = (request.path for request in self.requests if request.method == method)
        return [path[-3:] for path in paths if path.startswith("kv/") and path[-3:] in self.secrets]

    def list_written(self):
        return [name for name, data in self.secrets.items() if data == {name.upper(): "new"}]

    def require_together(self, method, names):
        """Respond to these requests only once all of them have arrived."""
        barrier = threading.Barrier(len(names), timeout=WAIT_SECONDS)
        self.on_request = lambda *request: request[0] == method and request[1] in names and barrier.wait()


@pytest.fixture
def vault():
    with running_fake(vault=FakeFolder()) as fake:
        yield fake


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "in").mkdir()
    for name in NAMES:
        (tmp_path / "in" / f"{name}.json").write_text(json.dumps({name.upper(): "new"}))


@pytest.fixture
def clock(monkeypatch):
    def sleep(seconds):
        clock.now += seconds

    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, sleep=sleep)
    monkeypatch.setattr(bulk, "time", clock)
    return clock


@pytest.fixture
def group_sizes(monkeypatch):
    sizes = []
    send_together = bulk.BulkClient._send_together

    def record(self, requests):
        sizes.append(len(requests))
        return send_together(self, requests)

    monkeypatch.setattr(bulk.BulkClient, "_send_together", record)
    return sizes


def test_export_reads_eight_secrets_at_a_time_and_matches_each_with_its_name(vault, strongroom, tmp_path):
    vault.require_together("GET", SECOND_GROUP)
    assert strongroom(*EXPORT).code == 0
    assert {path.stem: json.loads(path.read_text()) for path in (tmp_path / "out").iterdir()} == vault.secrets
    assert sorted(vault.list_names("GET")) == NAMES


@pytest.mark.parametrize(
    ("obstacle", "message"),
    [
        ("link", "leads out/sub out of"),
        ("file", "in the way of out/sub"),
        ("directory", "in the way of out/sub/s01.json"),
    ],
)
def test_export_writes_nothing_if_a_destination_is_blocked(vault, strongroom, tmp_path, obstacle, message):
    vault.responses["GET", "kv/metadata/app"] = [respond_with(200, {"data": {"keys": ["s00", "sub/"]}})]
    vault.add_response("GET", "kv/metadata/app/sub", {"data": {"keys": ["s01", "s02"]}})
    (tmp_path / "out").mkdir()
    if obstacle == "link":
        (tmp_path / "out/sub").symlink_to(tmp_path / "in")
    elif obstacle == "file":
        (tmp_path / "out/sub").touch()
    else:
        (tmp_path / "out/sub/s01.json").mkdir(parents=True)
    outcome = strongroom(*EXPORT)
    assert (outcome.code, message in outcome.err) == (1, True)
    assert not (tmp_path / "out/s00.json").exists()


@pytest.mark.parametrize("version", [1, 2])
def test_import_writes_eight_secrets_at_a_time_on_kept_connections(vault, strongroom, version):
    vault.set_version(version)
    vault.require_together("PUT", SECOND_GROUP)
    assert strongroom(*IMPORT).code == 0
    assert vault.list_written() == sorted(vault.list_names("PUT")) == NAMES
    assert vault.connection_count <= 2 * bulk.CONNECTIONS_MAX + 2  # the first connection may expire


@pytest.mark.parametrize("paths", [["kv/app/"], [f"kv/app/{name}" for name in NAMES]], ids=["folder", "paths"])
def test_run_reads_eight_secrets_at_a_time(vault, strongroom, monkeypatch, paths):
    def replace_process(_program, environment):
        raise SystemExit(environment)

    monkeypatch.setattr(Program, "replace_process", replace_process)
    vault.require_together("GET", SECOND_GROUP)
    with pytest.raises(SystemExit) as start:
        strongroom("run", *(f"-path={path}" for path in paths), "/bin/true")
    assert start.value.code.items() >= {name.upper(): "old" for name in NAMES}.items()


def test_generate_config_reads_eight_secrets_at_a_time(vault, strongroom, tmp_path):
    vault.require_together("GET", SECOND_GROUP)
    assert strongroom("agent", "generate-config", "-type=env-template", "-path=kv/app/*").code == 0
    assert all(f'"{name.upper()}_{name.upper()}"' in (tmp_path / "agent.hcl").read_text() for name in NAMES)


def test_subfolders_are_listed_together(vault, strongroom, group_sizes):
    vault.responses.pop(("GET", "kv/metadata/app"))
    vault.add_response("GET", "kv/metadata/app", {"data": {"keys": [f"d{name}/" for name in NAMES]}})
    for name in NAMES:
        vault.add_response("GET", f"kv/metadata/app/d{name}", {"data": {"keys": [name]}})
    outcome = strongroom("kv", "export", "kv/app/", "out")
    assert all(f"out/d{name}/{name}.json" in outcome.out for name in NAMES)
    assert group_sizes == [1] + 2 * [1, *8 * [8]]


@pytest.mark.parametrize(
    ("status", "advice"),
    [
        (400, f"Correct or remove in/{SECOND_GROUP[0]}.json before you run the command again."),
        (403, f"To resume, use a token that may write this secret, or remove in/{SECOND_GROUP[0]}.json."),
        (404, "Check that the mount still exists."),
        (413, "Correct or remove"),
        (500, "Run the command again to resume."),
    ],
)
def test_failed_import_starts_no_further_write_counts_the_known_ones_and_resumes(vault, strongroom, status, advice):
    vault.overrides["PUT", SECOND_GROUP[0]] = [respond_with(status)]
    outcome = strongroom(*IMPORT)
    assert outcome.code == 2
    assert f"Error writing data to kv/data/app/{SECOND_GROUP[0]}" in outcome.err
    assert f"At least 16 of 65 secrets were written. {advice}" in outcome.err
    assert "-output-policy" not in outcome.err  # it would print only the first read
    assert (len(vault.list_written()), len(vault.list_names("PUT"))) == (16, 17)
    assert "Wrote 49 secrets; 16 unchanged" in strongroom(*IMPORT).out
    assert vault.list_written() == NAMES


def test_write_whose_response_is_lost_is_neither_repeated_nor_counted(vault, strongroom):
    vault.on_request = lambda *request: setattr(vault, "disconnects", int(request == ("PUT", NAMES[0])))
    assert "At least 0 of 65 secrets were written" in strongroom(*IMPORT).err
    assert vault.list_names("PUT") == vault.list_written() == NAMES[:1]


def test_unversioned_secret_that_changes_during_an_import_is_not_overwritten(vault, strongroom):
    def change_next_group(*request):
        if request == ("PUT", NAMES[8]):
            vault.secrets[SECOND_GROUP[3]] = {"other": "writer"}

    vault.set_version(1)
    vault.on_request = change_next_group
    assert f"kv/app/{SECOND_GROUP[3]} was changed after it was read" in strongroom(*IMPORT).err
    assert vault.list_written() == NAMES[:9]


@pytest.mark.parametrize(("method", "limited"), [("PUT", 3), ("GET", 5)], ids=["its write", "another check"])
def test_unversioned_secret_that_changes_during_a_wait_is_not_overwritten(vault, strongroom, clock, method, limited):
    def limit_next_group(*request):
        if request == ("PUT", NAMES[8]):
            vault.overrides[method, SECOND_GROUP[limited]] = [respond_with(429)]

    vault.set_version(1)
    vault.on_request = limit_next_group
    clock.sleep = lambda _: vault.secrets.update({SECOND_GROUP[3]: {"other": "writer"}})
    assert f"kv/app/{SECOND_GROUP[3]} was changed after it was read" in strongroom(*IMPORT).err
    assert vault.secrets[SECOND_GROUP[3]] == {"other": "writer"}


@pytest.mark.parametrize("method", ["PUT", "GET"])
def test_unversioned_import_completes_after_a_wait(vault, strongroom, clock, method):
    def limit_next_group(*request):
        if request == ("PUT", NAMES[8]):
            vault.overrides = {(method, name): [respond_with(429)] for name in SECOND_GROUP}

    vault.set_version(1)
    vault.on_request = limit_next_group
    assert "Wrote 65 secrets" in strongroom(*IMPORT).out
    assert (vault.list_written(), clock.now) == (NAMES, 1)


def test_secret_with_another_version_is_reported_as_changed(vault, strongroom):
    mismatch = {"errors": ["check-and-set parameter did not match the current version"]}
    vault.overrides["PUT", SECOND_GROUP[3]] = [respond_with(400, mismatch)]
    assert f"kv/app/{SECOND_GROUP[3]} was changed after it was read" in strongroom(*IMPORT).err


@pytest.mark.parametrize(("headers", "seconds"), [({"Retry-After": "7"}, 7), ({}, 1)], ids=["ours", "vault"])
def test_rate_limit_is_waited_out_once_and_ends_the_concurrency(
    vault, strongroom, clock, group_sizes, headers, seconds
):
    for name in SECOND_GROUP:
        vault.overrides["PUT", name] = [respond_with(429, **headers)]
    assert strongroom(*IMPORT).code == 0
    assert (vault.list_written(), clock.now) == (NAMES, seconds)
    assert list(filter(None, group_sizes))[9:] == [1, 8, 8, *48 * [1]]


@pytest.mark.parametrize(("retry_after", "attempts"), [("61", 1), ("25", 3)])
def test_rate_limit_that_outlasts_the_timeout_fails_the_job(vault, strongroom, clock, retry_after, attempts):
    vault.overrides["PUT", NAMES[0]] = 9 * [respond_with(429, **{"Retry-After": retry_after})]
    assert "Code: 429" in strongroom(*IMPORT).err
    assert vault.list_names("PUT") == attempts * NAMES[:1]


def test_retry_after_of_zero_does_not_flood_the_server(vault, strongroom, clock):
    vault.overrides["PUT", NAMES[0]] = 3 * [respond_with(429, **{"Retry-After": "0"})]
    assert (strongroom(*IMPORT).code, clock.now) == (0, 3)


def test_requests_with_a_second_factor_go_one_at_a_time(strongroom, group_sizes):
    assert strongroom("kv", "export", "-mfa=duo", "kv/app/", "out").code == 2
    assert group_sizes == 66 * [1]


def test_folder_that_needs_approval_opens_one_request(vault, strongroom):
    vault.overrides = {("GET", name): [hold_for_approval(name)] for name in NAMES}
    assert f"approval approve accessor-{NAMES[0]}" in strongroom(*EXPORT).err
    assert vault.list_names("GET") == NAMES[:1]
    assert f"PUT {DENY}" not in vault.paths()


def test_approval_requests_of_which_the_user_is_not_told_are_withdrawn(vault, strongroom):
    vault.overrides = {("GET", name): [hold_for_approval(name)] for name in SECOND_GROUP}
    vault.overrides["GET", SECOND_GROUP[-1]] = [respond_with(403)]
    outcome = strongroom(*EXPORT)
    assert outcome.err.count("approval approve") == 1
    assert f"token-{SECOND_GROUP[0]}" in outcome.out
    withdrawn = [request.json["accessor"] for request in vault.requests if request.path == DENY]
    assert withdrawn == [f"accessor-{name}" for name in SECOND_GROUP[1:-1]]


def test_passkey_prompts_run_in_turn_on_the_commands_thread(vault, strongroom, monkeypatch):
    prompts = []

    def sign_request(_context, _client, request, _denial):
        prompts.append((request.path[-3:], threading.current_thread()))
        return "key:signed"

    monkeypatch.setattr(passkey, "sign_request", sign_request)
    vault.overrides = {("GET", name): [respond_with(403, {"errors": ["key:ASSERTION"]})] for name in SECOND_GROUP}
    assert strongroom(*EXPORT).code == 0
    assert prompts == [(name, threading.current_thread()) for name in SECOND_GROUP]


@pytest.mark.parametrize("flag", ["-output-curl-string", "-output-policy"])
def test_dry_run_sends_no_request_for_an_item(vault, strongroom, flag):
    assert "kv/data/app/s00" in strongroom("kv", "import", flag, *IMPORT[2:]).out
    assert len(vault.requests) == 1


@pytest.mark.integration
@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_import_does_not_wait_for_a_server_that_hangs(vault, tmp_path, signal_number):
    arrived = threading.Barrier(len(SECOND_GROUP) + 1, timeout=WAIT_SECONDS)
    released = threading.Event()

    def hang(method, name):
        if method == "PUT" and name in SECOND_GROUP:
            arrived.wait()
            released.wait()

    vault.on_request = hang
    environment = {"VAULT_ADDR": vault.address, "VAULT_TOKEN": "t", "HOME": str(tmp_path), "VAULT_CLIENT_TIMEOUT": "1h"}
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with subprocess.Popen([BINARY, *IMPORT], env=environment, text=True, **pipes) as process:
        try:
            arrived.wait()
            process.send_signal(signal_number)
            errors = process.communicate(timeout=WAIT_SECONDS)[1]
        finally:
            vault.disconnects = len(SECOND_GROUP)
            released.set()
    assert process.returncode == 130
    assert errors.endswith("Interrupted. At least 9 of 65 secrets were written. Run the command again to resume.\n")
