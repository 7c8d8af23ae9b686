"""The client for synchronous code: its threads, its leases, forks, and the end of a program."""

import asyncio
import inspect
import itertools
import queue
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.fakes.scripted_http import ScriptedServer, respond
from support.harness.clients.transit_relay import running_transit_relay
from support.harness.clocks import ManualClock
from support.harness.polling import wait_for
from support.servers.server import clean_environment

from strongroom_client import BlockingClient, Client, NotFound, RequestRejected, loop_thread, token
from strongroom_client.blocking import BlockingTransit
from strongroom_client.errors import ItemInvalid, SettingsInvalid
from strongroom_client.transit.transit import Transit

COLUMN = b"patients.email"


@pytest.fixture
def server_thread():
    thread = loop_thread.LoopThread()
    yield thread
    thread.close()


@pytest.fixture
def relay(server_thread):
    return server_thread.run(server_thread.enter("relay", running_transit_relay))


@pytest.fixture
def on_server(server_thread):
    """Return a function that makes a call on the event loop of the node and the relay."""

    async def call(function):
        function()

    return lambda function: server_thread.run(call(function))


@pytest.fixture
def vault(relay):
    with BlockingClient(relay.address, login=token("root"), retries=0) as vault:
        yield vault


def count_threads():
    return sum(thread.name == "strongroom-client" for thread in threading.enumerate())


def test_methods_have_the_parameters_of_the_async_clients():
    def list_parameters(method):
        return [
            (parameter.name, parameter.kind, parameter.default)
            for parameter in inspect.signature(method).parameters.values()
        ]

    for name in ("read", "write", "list", "delete", "transit"):
        assert list_parameters(getattr(BlockingClient, name)) == list_parameters(getattr(Client, name))
    for name in {name for name in vars(Transit) if name[0] != "_"} - {"with_loop_runner"}:
        assert list_parameters(getattr(BlockingTransit, name)) == list_parameters(getattr(Transit, name))


def test_secrets_are_written_read_listed_and_deleted(vault):
    assert vault.write("secret/shop/db", {"password": "one"}).version == 1
    with pytest.raises(RequestRejected, match="check-and-set"):
        vault.write("secret/shop/db", {"password": "lost"}, cas=0)
    vault.request("PUT", "secret/data/shop/db", {"data": {"password": "two"}})
    assert (vault.read("secret/shop/db"), vault.read("secret/shop/db", version=1)) == (
        {"password": "two"},
        {"password": "one"},
    )
    assert vault.list("secret/shop") == ["db"]
    assert vault.request("GET", "secret/data/shop/db", query={"version": "1"}).data()["data"] == {"password": "one"}
    assert vault.request("GET", "secret/data/shop/db", wrap_ttl="1m").json()["wrap_info"]["ttl"] == 60
    vault.delete("secret/shop/db")
    with pytest.raises(NotFound):
        vault.read("secret/shop/db")


def test_bad_argument_is_reported_at_once_and_nothing_starts_before_the_first_use(relay):
    with pytest.raises(SettingsInvalid):
        BlockingClient(relay.address, timeout_seconds=-1)
    threads_before = count_threads()
    with BlockingClient(relay.address, login=token("root")) as vault:
        with pytest.raises(SettingsInvalid):
            vault.transit(cache_seconds=3601)
        vault.transit(cache_seconds=300)
        assert (count_threads(), relay.requests) == (threads_before, [])


def test_failed_login_is_tried_again_by_the_next_call(relay, vault):
    relay.is_down = True
    with pytest.raises(RequestRejected):
        vault.list("secret")
    relay.is_down = False
    assert vault.list("secret") == []


def test_sixteen_threads_cause_one_login_and_one_export(relay, vault):
    transit = vault.transit(cache_seconds=300)
    barrier = threading.Barrier(16)

    def round_trip(number):
        barrier.wait()
        return transit.decrypt("data", transit.encrypt("data", b"%d" % number, COLUMN), COLUMN)

    with ThreadPoolExecutor(16) as threads:
        assert list(threads.map(round_trip, range(16))) == [b"%d" % number for number in range(16)]
    assert (relay.count("auth/token/lookup-self"), relay.count("transit/export")) == (1, 1)


def test_cached_key_is_used_on_the_callers_thread_and_refreshed_on_the_clients(relay, server_thread, monkeypatch):
    clock = ManualClock()
    with BlockingClient(relay.address, login=token("root"), clock=clock) as vault:
        transit = vault.transit(cache_seconds=300)
        transit.encrypt("data", b"a", COLUMN)
        server_thread.run(relay.post("keys/data/rotate"))
        clock.now += 150
        with monkeypatch.context() as patch:
            patch.delattr(loop_thread.LoopThread, "run")
            assert wait_for(lambda: transit.encrypt("data", b"a", COLUMN).startswith("vault:v2:"))


@pytest.mark.parametrize("cache_seconds", [0, 300])
def test_many_values_are_read_on_the_callers_thread_also_from_an_iterable_that_is_async_too(vault, cache_seconds):
    class Rows:
        def __init__(self, rows):
            self.rows = rows

        def __iter__(self):
            for row in self.rows:
                assert threading.current_thread() is caller
                yield row

        def __aiter__(self):
            raise AssertionError("the asynchronous interface was used")

    caller = threading.current_thread()
    transit = vault.transit(cache_seconds=cache_seconds)
    values = [b"%d" % number for number in range(201)]
    texts = transit.encrypt_many("data", Rows((value, COLUMN) for value in values))
    texts = transit.rewrap_many("data", Rows((text, COLUMN) for text in texts))
    assert list(transit.decrypt_many("data", Rows((text, COLUMN) for text in texts))) == values
    assert list(transit.index_many("index", Rows(values)))[-1] == transit.index("index", b"200")
    with pytest.raises(ItemInvalid, match=r"^item 1: "):
        list(transit.index_many("index", [b"a", "b"]))


def test_credentials_share_one_lease_which_close_revokes(scripted_lease):
    server, vault = scripted_lease
    with ThreadPoolExecutor(4) as threads:
        assert {secret["username"] for secret in threads.map(vault.credentials, ["db/creds/app"] * 4)} == {"a"}
    assert len(server.sent_to("db/creds/app")) == 1
    vault.close()
    assert len(server.sent_to("sys/leases/revoke/db/creds/app/a")) == 1
    assert vault.credentials("db/creds/app")["username"] == "b"


@pytest.fixture
def scripted_lease(server_thread):
    server = server_thread.run(server_thread.enter("scripted", ScriptedServer))
    leases = [{"lease_id": f"db/creds/app/{name}", "lease_duration": 600, "data": {"username": name}} for name in "ab"]
    server.script("auth/token/lookup-self", respond(body={"data": {"ttl": 0}}))
    for name in "ab":
        server.script(f"sys/leases/revoke/db/creds/app/{name}", respond())
    server.script("db/creds/app", *(respond(body=lease) for lease in leases))
    with BlockingClient(server.address) as vault:
        yield server, vault


def test_close_waits_for_a_call_in_flight_and_stops_the_thread(relay, vault, on_server):
    threads_before = count_threads()
    results = vault.transit().encrypt_many("data", [(b"a", COLUMN)] * 201)
    next(results)
    process = vault._get_process()
    on_server(relay.responses_allowed.clear)
    with ThreadPoolExecutor(2) as threads:
        write = threads.submit(vault.request, "PUT", "secret/data/a", {"data": {"b": "c"}})
        wait_for(lambda: relay.held_responses)
        closing = threads.submit(vault.close)
        wait_for(lambda: process.thread._is_closed)
        on_server(relay.responses_allowed.set)
        assert write.result().status == 200
        closing.result()
    assert count_threads() == threads_before
    with pytest.raises(RuntimeError, match="closed during this call"):
        list(results)


def test_call_from_the_clients_own_thread_raises_instead_of_waiting_forever(vault):
    async def call_like_a_log_handler(_client):
        vault.list("secret")

    with pytest.raises(RuntimeError, match="own thread"):
        vault._get_process().run(call_like_a_log_handler)
    assert vault.list("secret") == []


@pytest.mark.parametrize("action", ["call", "close"])
def test_signal_handler_may_use_the_thread_between_any_two_lines_of_a_call(action):
    """A trace function runs where a signal handler would: on the caller's thread, which keeps its locks."""

    def interrupt_call(line_number):
        thread = loop_thread.LoopThread()
        thread.run(asyncio.sleep(0))
        lines = itertools.count()

        def trace(_frame, event, _argument):
            if event == "line" and next(lines) == line_number:
                thread.close() if action == "close" else thread.run(asyncio.sleep(0))
            return trace

        previous_trace = sys.gettrace()
        sys.settrace(trace)
        try:
            assert thread.run(asyncio.sleep(0, "result")) == "result"
        except RuntimeError:
            assert action == "close"
        finally:
            sys.settrace(previous_trace)
        if not thread._is_closed:
            thread.close()
        return next(lines) > line_number

    assert len(list(itertools.takewhile(interrupt_call, itertools.count()))) > 10


def test_interrupted_call_is_cancelled(server_thread, monkeypatch):
    class InterruptedQueue(queue.SimpleQueue):
        def get(self):
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(loop_thread, "SimpleQueue", InterruptedQueue)
        with pytest.raises(KeyboardInterrupt):
            server_thread.run(asyncio.Event().wait())
    server_thread.run(asyncio.sleep(0))
    wait_for(lambda: not server_thread._calls)


def test_other_process_gets_its_own_client_and_cannot_continue_its_parents_call(relay, vault, monkeypatch):
    transit = vault.transit(cache_seconds=300)
    results = transit.encrypt_many("data", [(b"a", COLUMN)] * 201)
    next(results)
    with monkeypatch.context() as child:
        child.setattr(loop_thread, "_forks", [*loop_thread._forks, None])  # even with the same PID
        with pytest.raises(RuntimeError, match="before a fork"):
            list(results)
        transit.encrypt("data", b"a", COLUMN)
        vault.close()
    transit.encrypt("data", b"a", COLUMN)
    assert (relay.count("auth/token/lookup-self"), relay.count("transit/export")) == (2, 2)


@pytest.mark.parametrize("restart", ["fork", "close"])
def test_later_change_of_the_environment_does_not_select_another_key(relay, vault, monkeypatch, restart):
    vault.request("PUT", "sys/namespaces/team")
    vault.request("PUT", "team/sys/mounts/transit", {"type": "transit"})
    vault.request("PUT", "team/transit/keys/data")
    monkeypatch.setenv("VAULT_TOKEN", "root")
    with BlockingClient(relay.address) as application, monkeypatch.context() as later:
        later.setenv("VAULT_NAMESPACE", "team")
        later.delenv("VAULT_TOKEN")
        if restart == "fork":
            later.setattr(loop_thread, "_forks", [*loop_thread._forks, None])
        application.close()
        text = application.transit().encrypt("data", b"a", COLUMN)
        application.close()
    assert vault.transit().decrypt("data", text, COLUMN) == b"a"


def run_program(code, address, tmp_path):
    environment = clean_environment(tmp_path, {"VAULT_ADDR": address, "VAULT_TOKEN": "root"})
    prelude = "import atexit, gc, os, sys\nfrom strongroom_client import BlockingClient\nvault = BlockingClient()\n"
    command = [sys.executable, "-W", "ignore:This process:DeprecationWarning", "-c", prelude + code]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=120)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


@pytest.mark.integration
def test_forked_child_revokes_only_its_own_lease_and_leaves_its_parents_connection(scripted_lease, tmp_path):
    server, _ = scripted_lease
    code = """
print(vault.credentials("db/creds/app")["username"], flush=True)
if (child := os.fork()) == 0:
    print(vault.credentials("db/creds/app")["username"], flush=True)
    vault.close()
    del vault
    gc.collect()
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
print(vault.credentials("db/creds/app")["username"], vault.request("PUT", "ping").status)
"""
    server.script("ping", respond())
    assert run_program(code, server.address, tmp_path) == "a\nb\na 200\n"
    revocations = [request.target for request in server.requests if "revoke" in request.target]
    assert revocations == ["/v1/sys/leases/revoke/db/creds/app/b"]


@pytest.mark.integration
def test_close_at_exit_revokes_a_lease_although_it_must_resolve_a_host_name(scripted_lease, tmp_path):
    server, _ = scripted_lease
    server.script("ping", respond(Connection="close"))
    code = """
atexit.register(vault.close)
vault.credentials("db/creds/app")
vault._get_process().client.transport.keep_alive = False
for _ in range(3):
    vault.request("PUT", "ping")
"""
    run_program(code, server.address.replace("127.0.0.1", "localhost"), tmp_path)
    assert len(server.sent_to("sys/leases/revoke/db/creds/app/a")) == 1


@pytest.mark.integration
def test_login_that_needs_a_thread_works_after_the_main_thread_has_returned(relay, tmp_path):
    code = """
import asyncio, threading
from strongroom_client import token

class CloudLogin:
    async def log_in(self, session, **options):
        return await (await asyncio.to_thread(token, "root")).log_in(session, **options)

def work():
    threading.main_thread().join()
    print(BlockingClient(login=CloudLogin()).list("secret"))

threading.Thread(target=work).start()
"""
    assert run_program(code, relay.address, tmp_path) == "[]\n"


@pytest.mark.integration
def test_finalizer_at_exit_cannot_call_and_closes_without_an_error(relay, tmp_path):
    code = """
def read_rows(vault, write=os.write):
    with vault:
        try:
            yield vault.list("secret")
        finally:
            try:
                vault.list("secret")
            except RuntimeError as error:
                write(1, str(error).encode())

rows = read_rows(vault)
next(rows)
"""
    assert "exiting" in run_program(code, relay.address, tmp_path)


@pytest.mark.integration
def test_program_exits_without_close_and_imports_cryptography_only_for_the_cache(relay, tmp_path):
    code = """
text = vault.transit().encrypt("data", b"a", b"")
print(*vault.transit().decrypt_many("data", [(text, b"")]), "cryptography" in sys.modules)
print(vault.transit(cache_seconds=300).decrypt("data", text, b""), "cryptography" in sys.modules)
"""
    assert run_program(code, relay.address, tmp_path) == "b'a' False\nb'a' True\n"


def test_cache_without_its_extra_is_rejected(vault, monkeypatch):
    for module in ("key_cache", "exported_key"):
        monkeypatch.delitem(sys.modules, f"strongroom_client.transit.{module}", raising=False)
    monkeypatch.setitem(sys.modules, "cryptography.exceptions", None)
    with pytest.raises(SettingsInvalid, match='extra "encryption"'):
        vault.transit(cache_seconds=300)
