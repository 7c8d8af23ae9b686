"""`run` as a process, against an in-process node. Leases come from a fake, whose requests can be inspected."""

import asyncio
import json
import os
import pty
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.harness.clients.threaded_node import running_threaded_node
from support.harness.polling import wait_for
from support.servers.server import BINARY

from strongroom_node.cli.launcher.layers import Layer, LayerServices
from strongroom_node.cli.launcher.reader import Reading, SourceMount
from strongroom_node.cli.launcher.variables import parse_source

pytestmark = pytest.mark.integration

LEASED = "-path=DB_=db/creds/a"
REVOKE = "PUT sys/leases/revoke/db/creds/a/"
WAIT = 'echo "$$ $A$DB_USER"; read line'
ECHO_SIGNALS = """
import os, signal
numbers = {signal.SIGINT, signal.SIGUSR1, signal.SIGHUP}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print(os.getpid(), flush=True)
while True:
    info = signal.sigwaitinfo(numbers)
    print(signal.Signals(info.si_signo).name, "forwarded" if info.si_pid else "terminal", flush=True)
"""


@pytest.fixture(scope="module")
def node():
    with running_threaded_node() as node:
        node.write("sys/mounts/v1", type="kv")
        node.write("sys/mounts/v2", type="kv-v2")
        node.write("v1/common", A="common", B="é\n$(x)")
        node.write("v2/data/prod", data={"A": "prod"})
        node.write("sys/namespaces/other")
        node.write("other/sys/auth/approle", type="approle")
        node.write("other/auth/approle/role/a", token_ttl=60)
        yield node


@pytest.fixture
def leases(vault):
    """Prepare the fake to issue the users u1 and u2."""
    vault.add_response("GET", "sys/internal/ui/mounts/db/creds/a", {"data": {"path": "db/", "type": "database"}})
    vault.add_response("GET", "auth/token/lookup-self", {"data": {"ttl": 0}})
    for number in (1, 2):
        lease = {"lease_id": f"db/creds/a/{number}", "lease_duration": 3600, "renewable": True}
        vault.add_response("GET", "db/creds/a", {**lease, "data": {"user": f"u{number}"}})
        vault.add_response("PUT", f"sys/leases/revoke/db/creds/a/{number}", status=204)
    return vault


@pytest.fixture
def start(tmp_path):
    @contextmanager
    def start(server, *words, token="root", wrapper=(), **options):
        environment = {"PATH": os.defpath, "HOME": str(tmp_path), "VAULT_ADDR": server.address, "VAULT_TOKEN": token}
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        command = [*wrapper, BINARY, "run", *words]
        with subprocess.Popen(command, env=environment, cwd=tmp_path, text=True, **streams | options) as process:
            try:
                yield process
            finally:
                process.kill()

    return start


@pytest.fixture
def run(start):
    def run(*arguments, **options):
        with start(*arguments, **options) as process:
            out, err = process.communicate()
            return process.returncode, out, err

    return run


def read_state(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    return "Z"


def test_program_replaces_the_command_with_the_later_path_winning_and_no_token(node, start):
    script = 'echo "$$ $A ${VAULT_TOKEN-none} $B"; exit 7'
    with start(node, "-path=v1/common", "-path=v2/prod", "--", "sh", "-c", script) as process:
        assert process.communicate() == (f"{process.pid} prod none é\n$(x)\n", "")
        assert process.returncode == 7


def test_project_file_selects_a_folder_in_a_namespace_and_the_token_is_passed_if_asked(node, run, tmp_path):
    node.write("sys/namespaces/team")
    node.write("team/sys/mounts/kv", type="kv-v2")
    for path, key in (("a", "A"), ("sub/b", "B"), ("deleted", "C")):
        node.write(f"team/kv/data/shop/{path}", data={key: path})
    node.request("delete", "team/kv/data/shop/deleted")
    (tmp_path / ".strongroom.hcl").write_text('env "staging" { paths = ["team/kv/shop/"] }')
    result = run(node, "-env=staging", "-path=v2/prod", "-pass-token", "sh", "-c", "echo $A $B $C $VAULT_TOKEN")
    assert result == (0, "prod sub/b root\n", "")


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (["-path=v2/missing"], 2, "No value found at v2/missing. For a folder"),
        (["-path=v2/missing/"], 2, "No secret found below v2/missing/"),
        (["-path=auth/token/lookup-self"], 1, "not in a secrets engine"),
        (["-path=other/auth/approle/role/a/role-id"], 1, "not in a secrets engine"),
        (["-path=other/auth/token/lookup-self"], 1, "not in a secrets engine"),
        (["-path=sys/mounts"], 1, "not in a secrets engine"),
        (["-path=DYLD_=v2/prod"], 1, "-allow=DYLD_A"),
        (["-env="], 1, "-env is empty"),
        (["-output-policy"], 1, "does not apply"),
        (["no-such-program"], 127, "command not found"),
        (["/dev/null"], 126, "not an executable file"),
    ],
)
def test_failure_starts_nothing(node, strongroom, monkeypatch, words, code, message):
    for name in ("execve", "_exit"):  # either would end pytest with exit code 0
        monkeypatch.setattr(os, name, lambda *_: pytest.fail("the program was started"))
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    variables = {"VAULT_ADDR": node.address, "VAULT_TOKEN": "root"}
    outcome = strongroom("run", "-path=v1/common", *words, "true", **variables)
    assert (outcome.code, outcome.out) == (code, "")
    assert message in outcome.err


@pytest.mark.parametrize("arguments", [["-h", "localhost"], ["--", "-x"], ["--help"], ["-watch"]])
def test_words_after_the_program_are_its_own(node, strongroom, monkeypatch, arguments):
    monkeypatch.setattr(os, "execve", lambda _path, words, _environment: sys.exit(words))
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    with pytest.raises(SystemExit) as raised:
        strongroom("run", "-path", "v1/common", "true", *arguments, VAULT_ADDR=node.address, VAULT_TOKEN="root")
    assert raised.value.code == ["true", *arguments]


def test_help_is_shown_before_the_program(strongroom):
    assert strongroom("run", "-watch", "-h", "true").out.startswith("Usage: vault run")


def test_denial_suggests_no_flag_that_the_command_rejects(node, strongroom):
    outcome = strongroom("run", "-path=v1/common", "true", VAULT_ADDR=node.address, VAULT_TOKEN="wrong")
    assert "token lookup" in outcome.err
    assert "-output-policy" not in outcome.err


def test_folder_with_too_many_entries_starts_nothing(node, strongroom, monkeypatch):
    monkeypatch.setattr("strongroom_node.cli.launcher.reader.FOLDER_ENTRIES_MAX", 1)
    node.write("v1/large/sub/a", A="1")
    outcome = strongroom("run", "-path=v1/large/", "-path=v1/none", "true", VAULT_ADDR=node.address, VAULT_TOKEN="root")
    assert "v1/large/ has more than 1 entries" in outcome.err


def test_one_denied_secret_in_a_folder_starts_nothing(node, run):
    for name in "ab":
        node.write(f"v1/half/{name}", **{name: "v"})
    policy = 'path "v1/half/*" { capabilities = ["read", "list"] }\npath "v1/half/b" { capabilities = ["deny"] }'
    node.write("sys/policies/acl/half", policy=policy)
    token = node.request("update", "auth/token/create", {"policies": ["half"]})["auth"]["client_token"]
    code, out, err = run(node, "-path=v1/half/", "echo", "started", token=token)
    assert (code, out) == (2, "")
    assert "Error reading v1/half/b" in err


@pytest.mark.parametrize("flags", [[], ["-watch"]])
def test_program_inherits_descriptors_and_signal_dispositions(node, run, flags):
    wrapper = ["sh", "-c", 'trap "" HUP; exec "$@" 7>&1', "sh"]
    program = ["grep", "-hE", "^Sig(Blk|Ign)|^pos", "/proc/self/status", "/proc/self/fdinfo/7"]
    expected = subprocess.check_output([*wrapper, *program], text=True)
    assert run(node, "-path=v2/prod", *flags, "--", *program, wrapper=wrapper) == (0, expected, "")


def test_watch_restarts_for_a_new_secret_in_a_folder_but_not_for_a_reserved_key(node, start):
    node.write("v2/data/watched/other", data={"B": "b"})
    with start(node, "-watch", "-path=v2/watched/", "sh", "-c", WAIT) as process:
        first_pid = process.stdout.readline().strip()
        node.write("v2/data/watched/new", data={"A": "1", "LD_PRELOAD": "x"})
        assert "keeps its values" in process.stderr.readline()
        assert read_state(first_pid) != "Z"
        node.write("v2/data/watched/new", data={"A": "2"})
        assert process.stdout.readline().split()[1] == "2"
        assert read_state(first_pid) == "Z"
        process.communicate("\n")
        assert process.returncode == 0


async def test_exit_does_not_wait_for_the_read_of_a_kv_source():
    released = threading.Event()
    reader = SimpleNamespace(
        find_mount=lambda _: SourceMount("kv/", is_kv=True, is_versioned=True),
        read=lambda _: released.wait(30) and Reading({}, []),
    )
    layer = Layer(parse_source("kv/a"), LayerServices(reader, None, None, None, print, print))
    load = asyncio.create_task(layer.load())
    await asyncio.sleep(0)
    close = asyncio.create_task(layer.close(600))
    try:
        await asyncio.wait([close], timeout=20)
        assert close.done()
    finally:
        load.cancel()
        released.set()
        await asyncio.wait([load, close, layer._read_task])


def test_lease_is_revoked_after_the_program_exits(leases, run):
    assert run(leases, LEASED, "sh", "-c", "echo $DB_USER; exit 3") == (3, "u1\n", "")
    assert REVOKE + "1" in leases.paths()


def test_lease_is_revoked_if_a_later_path_fails(leases, run):
    assert run(leases, LEASED, "-path=db/creds/missing", "echo", "started")[:2] == (2, "")
    assert REVOKE + "1" in leases.paths()


def test_lease_is_revoked_if_the_program_cannot_be_executed(leases, run, tmp_path):
    (tmp_path / "app").touch(0o755)
    (tmp_path / "app").write_bytes(b"\xcf\xfa\xed\xfe\0")
    assert run(leases, LEASED, "./app") == (126, "", "Cannot run ./app: exec format error\n")
    assert REVOKE + "1" in leases.paths()


def test_lease_is_shortened_to_one_second_if_its_revocation_is_denied(leases, run):
    del leases.responses["PUT", "sys/leases/revoke/db/creds/a/1"]
    leases.add_response("PUT", "sys/leases/revoke/db/creds/a/1", {"errors": ["permission denied"]}, 403)
    leases.add_response("PUT", "sys/leases/renew", {"lease_id": "db/creds/a/1", "lease_duration": 1})
    assert run(leases, LEASED, "true") == (0, "", "")
    (renewal,) = (request for request in leases.requests if request.path == "sys/leases/renew")
    assert json.loads(renewal.body) == {"lease_id": "db/creds/a/1", "increment": 1}


def test_denied_revocation_names_the_policy_and_keeps_the_exit_code(leases, run):
    del leases.responses["PUT", "sys/leases/revoke/db/creds/a/1"]
    leases.add_response("PUT", "sys/leases/revoke/db/creds/a/1", {"errors": ["permission denied"]}, 403)
    code, _, err = run(leases, LEASED, "true")
    assert code == 0
    assert 'needs "update" on sys/leases/revoke/db/creds/a/*' in err


def test_signal_during_a_read_starts_nothing_and_revokes_its_lease(leases, start, monkeypatch):
    is_reading, may_respond, respond = threading.Event(), threading.Event(), leases.respond

    def respond_late(_, request):
        if request.path == "db/creds/a":
            is_reading.set()
            may_respond.wait()
        return respond(request)

    monkeypatch.setattr(type(leases), "respond", respond_late)
    with start(leases, LEASED, "echo", "started") as process:
        assert is_reading.wait(120)
        process.terminate()
        wait_for(lambda: "ShdPnd:\t0000000000000000" in Path(f"/proc/{process.pid}/status").read_text())
        may_respond.set()
        assert (process.communicate()[0], process.returncode) == ("", -signal.SIGTERM)
    assert REVOKE + "1" in leases.paths()


def test_watch_replaces_a_revoked_lease(leases, start):
    with start(leases, "-watch", LEASED, "sh", "-c", WAIT) as process:
        leases.add_response("POST", "sys/watch", {"data": {"changed": {"db/creds/a/1": 0}, "refused": {}}})
        assert [process.stdout.readline().split()[1] for _ in range(2)] == ["u1", "u2"]
        wait_for(lambda: REVOKE + "1" in leases.paths())
        assert REVOKE + "2" not in leases.paths()
        process.communicate("\n")
    assert REVOKE + "2" in leases.paths()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "is_stopped"),
    [(["-watch", LEASED], True), ([LEASED], False), (["-watch", "-path=kv/a"], False)],
)
def test_invalid_token_stops_only_a_watched_program_with_a_lease(leases, start, words, is_stopped):
    leases.add_response("GET", "sys/internal/ui/mounts/kv/a", {"data": {"path": "kv/", "type": "kv"}})
    leases.add_response("GET", "kv/a", {"data": {"A": "a"}})
    for request in (("GET", "auth/token/lookup-self"), ("PUT", "sys/leases/revoke/db/creds/a/1")):
        del leases.responses[request]
        leases.add_response(*request, {"errors": ["permission denied", "invalid token"]}, 403)
    with start(leases, *words, "cat") as process:
        assert "token lookup failed" in process.stderr.readline()
        if not is_stopped:
            print("running", file=process.stdin, flush=True)
            assert process.stdout.readline() == "running\n"
            process.stdin.close()
        assert process.wait(120) == (2 if is_stopped else 0)
        assert "stays valid" not in process.stderr.read()


@pytest.mark.slow
def test_watch_stops_the_program_when_its_token_is_revoked_long_before_a_renewal(leases, start):
    invalid_token = {"errors": ["permission denied", "invalid token"]}
    leases.add_response("GET", "auth/token/lookup-self", invalid_token, 403)  # the second lookup
    leases.add_response("POST", "sys/watch", invalid_token, 403)
    with start(leases, "-watch", LEASED, "cat") as process:
        assert process.wait(120) == 2
        assert "Stopping cat: the token has expired or was revoked" in process.stderr.read()


def test_lease_and_token_are_renewed(leases, start):
    lease = {"lease_id": "db/creds/a/1", "lease_duration": 1, "renewable": True}
    del leases.responses["GET", "db/creds/a"], leases.responses["GET", "auth/token/lookup-self"]
    leases.add_response("GET", "db/creds/a", {**lease, "data": {"user": "u1"}})
    leases.add_response("GET", "auth/token/lookup-self", {"data": {"ttl": 1, "renewable": True}})
    leases.add_response("PUT", "sys/leases/renew", lease)
    with start(leases, LEASED, "cat"):
        wait_for(lambda: {"PUT sys/leases/renew", "PUT auth/token/renew-self"} <= set(leases.paths()))
    assert json.loads(next(r.body for r in leases.requests if r.path == "sys/leases/renew"))["lease_id"].endswith("/1")


def test_signals_are_forwarded_and_the_command_dies_of_the_same_signal(leases, start):
    with start(leases, LEASED, sys.executable, "-c", ECHO_SIGNALS, process_group=0) as process:
        pid = int(process.stdout.readline())
        for number in (signal.SIGINT, signal.SIGUSR1, signal.SIGHUP):
            process.send_signal(number)
            assert process.stdout.readline() == f"{number.name} forwarded\n"
        os.killpg(process.pid, signal.SIGTSTP)
        wait_for(lambda: read_state(pid) == read_state(process.pid) == "T")
        os.killpg(process.pid, signal.SIGCONT)
        process.terminate()
        assert process.wait() == -signal.SIGTERM
    assert REVOKE + "1" in leases.paths()


@pytest.mark.parametrize("name", ["SIGABRT", "SIGRTMIN"])
def test_lease_is_revoked_after_a_signal_of_a_service_manager(leases, start, name):
    with start(leases, LEASED, "sh", "-c", f"ulimit -c 0; {WAIT}") as process:
        process.stdout.readline()
        process.send_signal(signal.Signals[name])
        assert process.wait() == -signal.Signals[name]
    assert REVOKE + "1" in leases.paths()


def test_ctrl_c_reaches_the_program_once(leases, start):
    controller, terminal = pty.openpty()
    try:
        wrapper = ["setsid", "--ctty"]
        with start(leases, LEASED, sys.executable, "-c", ECHO_SIGNALS, stdin=terminal, wrapper=wrapper) as process:
            process.stdout.readline()
            process.send_signal(signal.SIGSTOP)  # so that a forwarded signal cannot merge with the terminal's
            wait_for(lambda: read_state(process.pid) == "T")
            os.write(controller, b"\x03")
            assert process.stdout.readline() == "SIGINT terminal\n"
            process.send_signal(signal.SIGCONT)
            process.send_signal(signal.SIGUSR1)
            assert process.stdout.readline() == "SIGUSR1 forwarded\n"
    finally:
        os.close(terminal)
        os.close(controller)


def test_killing_the_command_kills_the_program(leases, start):
    with start(leases, LEASED, "sh", "-c", WAIT) as process:
        pid = process.stdout.readline().split()[0]
        process.kill()
        wait_for(lambda: read_state(pid) == "Z")


@pytest.mark.parametrize(
    ("flags", "number", "survives"),
    [([], 0, True), (["-watch"], 0, False), ([], signal.SIGTERM, False), ([], signal.SIGKILL, False)],
)
def test_daemon_survives_only_a_program_that_completes_without_watch(leases, start, flags, number, survives):
    script = "(setsid sh -c 'echo $$; exec sleep 600' &); read line"
    with start(leases, *flags, LEASED, "sh", "-c", script, process_group=0) as process:
        pid = int(process.stdout.readline())
        if number:
            os.killpg(process.pid, number)
        else:
            process.stdin.close()
        process.wait()
        if survives:
            assert read_state(pid) != "Z"
            os.kill(pid, signal.SIGKILL)
        wait_for(lambda: read_state(pid) == "Z")


def test_first_process_of_a_container_leaves_no_zombies(node, start):
    wrapper = ["unshare", "--map-root-user", "--pid", "--kill-child", "--mount-proc"]
    if subprocess.run([*wrapper, "true"], check=False, capture_output=True).returncode:
        pytest.skip("needs user namespaces")
    wrapper += ["sh", "-c", 'sleep 600 & OTHER=$! exec "$@"', "sh"]
    script = """for pid in $OTHER $(sleep 600 >&2 & echo $!); do
        kill $pid; while test -e /proc/$pid; do sleep 0.05; done
    done; exit 7"""
    with start(node, "-watch", "-path=v2/prod", "sh", "-c", script, wrapper=wrapper) as process:
        assert process.wait(120) == 7


@pytest.mark.parametrize("flags", [[], ["-watch"]])
def test_script_without_an_interpreter_line_runs_as_with_env(node, run, tmp_path, flags):
    (tmp_path / "app").write_text('echo "$0 $1 $A ${LC_CTYPE-unset}"')
    (tmp_path / "app").chmod(0o700)
    result = run(node, "-path=v2/prod", *flags, "./app", "$(a); b", wrapper=["env"])
    assert result == (0, "./app $(a); b prod unset\n", "")


def test_passed_token_is_renewed_without_any_lease(vault, start):
    vault.add_response("GET", "sys/internal/ui/mounts/kv/a", {"data": {"path": "kv/", "type": "kv"}})
    vault.add_response("GET", "kv/a", {"data": {"A": "a"}})
    vault.add_response("GET", "auth/token/lookup-self", {"data": {"ttl": 1, "renewable": True}})
    with start(vault, "-pass-token", "-path=kv/a", "cat"):
        wait_for(lambda: "PUT auth/token/renew-self" in vault.paths())
