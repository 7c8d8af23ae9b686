"""Errors that keep recurring become notes, and ordinary use causes none."""

import asyncio
import json
import time
from contextlib import suppress
from types import SimpleNamespace

import pytest
from msgspec import msgpack
from structlog.testing import capture_logs
from support.harness.clusters.cluster import PATIENT
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.edge import edge
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node
from support.harness.polling import wait_for
from support.servers.server import free_port

from strongroom_node.engines.kv import trash as kv_trash
from strongroom_node.namespaces.inline_login import PATH_HEADER
from strongroom_node.problems.recurring import (
    ERRORS_MAX,
    QuotedError,
    RecentErrors,
    RecurringError,
    Visibility,
    build_notes,
    decode_errors,
    encode_errors,
)
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, DecisionPending, NotFound, RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.telemetry.failures import (
    INPUT_CHARACTERS_MAX,
    INPUT_VALUES_MAX,
    quote_failed_request,
    quote_log_message,
    read_response_error,
)
from strongroom_node.telemetry.log_format import LogMessage
from strongroom_node.telemetry.metrics import Metrics

ERROR = QuotedError("it broke", "db/")
DENIAL = QuotedError("permission denied", "db/", is_common=True)
HIDDEN = "Errors keep recurring in a mount or a log that this token may not see"

# --- the table


def list_recurring(events, now):
    """Record pairs of a time and an error, and return the texts and counts that are reported at `now`."""
    clock = SimpleNamespace(now=0)
    table = RecentErrors(lambda: clock.now + 1000)
    for clock.now, error in events:
        table.record(error)
    clock.now = now
    return [(each.error.text, each.count) for each in table.list_recurring()]


@pytest.mark.parametrize(
    ("error", "seconds", "now", "count"),
    [
        pytest.param(ERROR, [0, 5, 11], 11, 3, id="three over eleven seconds"),
        pytest.param(ERROR, [0, 11], 11, 0, id="two"),
        pytest.param(ERROR, range(11), 11, 0, id="a failover"),
        pytest.param(ERROR, [0, 30, 60], 60, 0, id="two a minute"),
        pytest.param(ERROR, range(20), 34, 20, id="about to end"),
        pytest.param(ERROR, range(20), 35, 0, id="ended"),
        pytest.param(ERROR, range(600), 599, 60, id="lasting"),
        pytest.param(ERROR, [0, 1, 3, 7, 15, 31], 62, 4, id="a client that backs off"),
        pytest.param(ERROR, range(100, 120), 50, 0, id="the clock is set back"),
        pytest.param(DENIAL, range(0, 54, 6), 50, 0, id="nine denials"),
        pytest.param(DENIAL, range(0, 60, 6), 55, 10, id="ten denials"),
    ],
)
def test_error_is_reported_only_while_it_keeps_recurring(error, seconds, now, count):
    assert list_recurring([(second, error) for second in seconds], now) == ([(error.text, count)] if count else [])


TWO_AGENTS = [0, 2, 6, 7, 8, 16, 30, 37, 51, 91, 97, 170, 215, 330, 450, 630, 750]


def test_error_stays_a_note_while_agents_back_off():
    for now in range(16, 750 + 331, 5):
        assert list_recurring([(second, ERROR) for second in TWO_AGENTS if second <= now], now), now
    (note,) = build_notes({"one": [RecurringError(ERROR, 0, 7)]}, get_visibility=lambda _: Visibility.ALL)
    assert note.summary == "Requests failed at long intervals: it broke"


@pytest.mark.parametrize(
    ("error", "seconds", "now"),
    [
        pytest.param(ERROR, TWO_AGENTS, 750 + 331, id="the next attempt is overdue"),
        pytest.param(ERROR, [*TWO_AGENTS, *range(751, 756)], 771, id="the client has stopped backing off"),
        pytest.param(ERROR, [*range(20), 50, 90], 90, id="an occasional error after an outage"),
        pytest.param(ERROR, [0, 15, 30, 45, 100], 100, id="never five in a minute"),
        pytest.param(DENIAL, TWO_AGENTS, 750, id="denials"),
        pytest.param(QuotedError("it broke", is_logged=True), TWO_AGENTS, 750, id="log lines"),
    ],
)
def test_other_errors_at_long_intervals_are_no_note(error, seconds, now):
    assert list_recurring([(second, error) for second in seconds], now) == []


def test_numbers_do_not_distinguish_errors():
    events = [(second, QuotedError(f"index {second} failed")) for second in (0, 6, 12)]
    assert list_recurring(events, 12) == [("index 12 failed", 3)]


def test_flood_of_different_errors_evicts_none_and_is_reported():
    flood = [(second, QuotedError("bad", f"{second}-{n}/")) for second in (0, 6, 12) for n in range(ERRORS_MAX)]
    events = sorted([*((second, ERROR) for second in (0, 6, 12)), *flood], key=lambda event: event[0])
    assert list_recurring(events, 12) == [("too many different errors to quote", 2 * ERRORS_MAX + 1), ("it broke", 3)]


def test_full_table_has_room_again_after_a_minute():
    flood = [(0, QuotedError("bad", f"{n}/")) for n in range(ERRORS_MAX)]
    assert list_recurring([*flood, *((second, ERROR) for second in (60, 66, 72))], 72) == [("it broke", 3)]


@pytest.mark.parametrize("tenant_count", [1, ERRORS_MAX])
def test_flood_of_tenants_displaces_no_error_of_the_root_namespace(tenant_count):
    flood = [QuotedError("bad", f"{n}/", namespace=f"t{n % tenant_count}/") for n in range(2 * ERRORS_MAX)]
    events = [(second, error) for second in (0, 6, 12) for error in (*flood, ERROR)]
    others = [("too many different errors in namespaces to quote", 3 * ERRORS_MAX)] if tenant_count > 1 else []
    assert list_recurring(events, 12) == [*others, ("it broke", 3)]


def test_flood_of_one_tenant_and_its_children_hides_no_other_tenant():
    clock = SimpleNamespace(now=0)
    table = RecentErrors(lambda: clock.now)
    for clock.now in (0, 6, 12):
        for number in range(ERRORS_MAX):
            table.record(QuotedError("bad", namespace=f"loud/{number}/"), 2)
        table.record(QuotedError("bad", namespace="quiet/"))
    errors = [*table.list_recurring(of_tenants=True), RecurringError(ERROR, 3, 0)]
    notes = build_notes({"one": errors}, get_visibility=lambda _: Visibility.ALL)
    assert [note.mount for note in notes] == ["db/", "loud/", "quiet/", "loud/0/"]


def test_notes_combine_the_nodes_and_list_the_three_most_frequent():
    others = [RecurringError(QuotedError(text), count, 5) for text, count in (("a", 4), ("b", 6), ("c", 5))]
    errors = {"one": [*others, RecurringError(ERROR, 3, 7)], "two": [RecurringError(ERROR, 4, 9)]}
    notes = build_notes(errors, get_visibility=lambda _: Visibility.ALL)
    assert [(note.node, note.mount, note.since, note.summary) for note in notes] == [
        ("two", "db/", 7, "Requests failed 7 times in the last minute, on 2 nodes: it broke"),
        ("one", "", 5, "Requests failed 6 times in the last minute: b"),
        ("one", "", 5, "Requests failed 5 times in the last minute: c"),
    ]


def test_invalid_list_of_a_peer_is_ignored():
    errors = [RecurringError(ERROR, 3, 7)]
    assert decode_errors(encode_errors(errors)) == errors
    for packed in (None, b"\xc1", msgpack.encode(errors * 11), encode_errors([RecurringError(ERROR, 3, 1e30)])):
        assert decode_errors(packed) == []


# --- what is quoted


@pytest.mark.parametrize(
    ("error", "fields", "text"),
    [
        (BadRequest("bad value swordfish"), {"data": {"a": [{"b": "my\nSwordfish"}]}}, "bad value ..."),
        (BadRequest("bad key swordfish"), {"data": {"a": {"swordfish": 1}}}, "bad key ..."),
        (BadRequest("no secret payroll"), {"fields": {"path": "team/payroll"}}, "no secret ..."),
        (BadRequest("bad value swordfish"), {"data": {"a": " " * (INPUT_CHARACTERS_MAX + 1)}}, "BadRequest"),
        (BadRequest("bad value swordfish"), {"data": {"a": [0] * INPUT_VALUES_MAX + ["swordfish"]}}, "BadRequest"),
        (BadRequest("bad key 7"), {"data": {"a": dict.fromkeys(range(INPUT_VALUES_MAX))}}, "BadRequest"),
        (CredentialsInvalid("wrong"), {"data": {"password": "user"}, "failure_reason": "No user."}, "wrong: No user."),
        (BadRequest("the API is down"), {"failure_reason": "The API is down."}, "The API is down."),
        (CredentialsInvalid("invalid password"), {"data": {"password": "password"}}, "invalid password"),
        (asyncio.CancelledError(), {}, "the request was canceled"),
    ],
)
def test_error_of_a_request_is_quoted_without_its_input(error, fields, text):
    assert quote_failed_request(Request(Operation.UPDATE, "a", **fields), error).text.partition(",")[0] == text


@pytest.mark.parametrize(
    ("level", "fields", "text"),
    [
        ("error", {"path": "payroll"}, "it failed"),
        ("warn", {"reason": "cannot read secret/pay", "user": "ann"}, "it failed: cannot read ..."),
        ("warn", {"error": ValueError("swordfish")}, "it failed: ValueError"),
        ("warn", {"count": 3}, None),
        ("error", {"reason": "no", "namespace": "root"}, "it failed: no"),
    ],
)
def test_logged_error_or_warning_with_a_cause_is_quoted(level, fields, text):
    quoted = quote_log_message(LogMessage(0, level, "core", "it failed", fields))
    assert quoted == (text and QuotedError(text, is_logged=True))


# --- a node


@pytest.fixture
async def node():
    async with running_node(host=HostServices(metrics=Metrics(now=lambda: running.time))) as running:
        await running.request("update", "sys/mounts/kv", type="kv")
        yield running


async def keep_failing(node, *arguments, **data):
    for _ in range(10):
        node.time += 2
        await node.expect_error(*arguments, **data)


async def read_notes(node, token="root"):
    notes = (await node.request("read", "sys/problems", token)).data["notes"]
    return [(note["mount"], note["summary"].rpartition("minute: ")[2]) for note in notes]


async def test_rate_limit_is_one_note_without_the_paths(node):
    await node.request("update", "sys/quotas/rate-limit/low", path="kv/", rate=1, interval="1h")
    await node.expect_error("read", "kv/first")
    for name in ("payroll", "billing", "vendors"):
        node.time += 6
        await node.expect_error("read", f"kv/{name}")
    assert await read_notes(node) == [("kv/", "request path ... rate limit quota exceeded")]
    node.time += 4 * 6 + 1
    assert await read_notes(node) == []


async def test_quote_in_an_unknown_path_does_not_reveal_it(node):
    await node.request("update", "sys/quotas/rate-limit/low", path="identity/", rate=1, interval="1h")
    await keep_failing(node, "read", 'identity/a" payroll "b')
    assert await read_notes(node) == [("identity/", "request path ... rate limit quota exceeded")]


async def test_failing_logins_denials_and_a_missing_mount_are_notes(node):
    await node.request("update", "sys/auth/approle", type="approle")
    for number in range(10):
        node.time += 2
        await node.expect_error("update", "auth/approle/login", "", role_id=str(number), secret_id="secret")
        await node.expect_error("read", "kv/token", "revoked")
        await node.expect_error("read", 'gone/a" payroll "b')
    assert await read_notes(node) == [
        ("auth/approle/", "invalid role or secret ID"),
        ("kv/", "permission denied: invalid token"),
        ("", "no handler for route ... route entry not found."),
    ]


async def test_note_has_the_reason_that_a_login_does_not_tell_its_caller(node):
    await node.request("update", "sys/auth/approle", type="approle")
    for _ in range(2):
        await keep_failing(node, "update", "auth/approle/login", "", role_id="a", secret_id="b")
    reason = (
        "The role or secret ID is invalid, or not known to be generated, and the client is locked out after too many"
        " failed logins."
    )
    assert await read_notes(node) == [("auth/approle/", f"permission denied: {reason}")]


async def test_denial_by_a_policy_says_so_and_the_log_names_the_policies(node):
    await node.policy("shop", 'path "kv/old" { capabilities = ["read"] }')
    token = await node.token("shop")
    with capture_logs() as logs:
        await keep_failing(node, "read", "kv/new", token)
    text = "permission denied: the token is valid, but its policies do not allow the request"
    assert await read_notes(node) == [("kv/", text)]
    assert {(line["reason"], line["policies"]) for line in logs} == {(text, "shop")}


async def test_log_has_the_whole_error(node):
    with capture_logs() as logs:
        error = await node.expect_error("read", "gone/" + "a" * 300)
    assert [line["reason"] for line in logs] == [str(error)]


async def test_error_in_the_format_of_another_protocol_is_a_note(node):
    for _ in range(3):
        node.time += 6
        response = await node.request("update", "identity/oidc/provider/default/token", "", client_id="x")
    assert await read_notes(node) == [("identity/", json.loads(response.raw.body)["error_description"])]


@pytest.mark.parametrize(
    ("status", "body", "error_type", "message"),
    [
        (403, b'{"detail": "the account is revoked", "status": 403}', RequestError, "the account is revoked"),
        (502, b"<html>", RequestError, "status 502"),
        (400, b'{"detail": 1}', RequestError, "status 400"),
        (404, b"", NotFound, "status 404"),
    ],
)
def test_error_is_read_from_a_response(status, body, error_type, message):
    error = read_response_error(EncodedResponse(status, body))
    assert (type(error), error.messages) == (error_type, (message,))


def test_poll_for_a_pending_decision_is_no_error():
    assert quote_failed_request(Request(Operation.UPDATE, "a"), DecisionPending("authorization_pending")) is None


async def test_rejection_by_the_listener_is_quoted_without_input_and_logged():
    async with edge() as listener:
        client = await listener.connect()
        with capture_logs() as logs:
            await client.request(b"PATCH /v1/a HTTP/1.1\r\nHost: a\r\nContent-Type: run 'this\" now\r\n\r\n")
            await client.request(b"GET /v1/a?list=x HTTP/1.1\r\nHost: a\r\n\r\n")
        texts = [error.text for error in listener.core.errors]
    assert texts == ["PATCH requires Content-Type of ... provided ...", "status 400"]
    assert [line["remote_address"] for line in logs if line["event"] == "request rejected"] == ["127.0.0.1"] * 2


async def test_error_of_an_inline_login_is_not_quoted(node):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/auth/approle", type="approle")
    await keep_failing(node, "read", "kv/a", "", headers={PATH_HEADER: "team/auth/approle/login"})
    assert await read_notes(node) == [("", "inline authentication failed")]


async def test_polled_secret_and_occasional_denials_are_no_note(node):
    await keep_failing(node, "read", "kv/missing")
    for _ in range(5):
        node.time += 5
        await node.expect_error("read", "kv/a", "revoked")
        await node.expect_error("read", "kv/missing")
    assert await read_notes(node) == []


@pytest.mark.parametrize(
    ("path", "note"),
    [
        ("team/kv/a", ("team/kv/", "permission denied: invalid token")),
        ("team/sys/mounts", ("team/kv/", "permission denied: invalid token")),
        ("sys/monitor", ("team/kv/", "permission denied: invalid token")),
        ("team/other/*", ("team/", "Requests keep failing in the namespace team/")),
        ("sys/mounts", ("team/", "Requests keep failing in the namespace team/")),
        ("kv/*", ("", HIDDEN)),
        ("team2/*", ("", HIDDEN)),
    ],
)
async def test_reader_sees_as_much_of_a_tenants_error_as_its_policy_allows(node, path, note):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/kv", type="kv")
    rules = "".join(f'path "{each}" {{ capabilities = ["read"] }}\n' for each in ("sys/problems", path))
    await keep_failing(node, "read", "team/kv/a", "revoked")
    assert await read_notes(node, await create_token(node, "", rules)) == [note]


@pytest.mark.parametrize(("path", "note"), [("sys/monitor", ("team/", "it failed")), ("team/*", ("", HIDDEN))])
async def test_tenants_logged_error_needs_access_to_the_log(node, path, note):
    (namespace_id,) = await create_namespaces(node, "team")
    rules = "".join(f'path "{each}" {{ capabilities = ["read"] }}\n' for each in ("sys/problems", path))
    message = LogMessage(0, "error", "core", "it failed", {"namespace": namespace_id})
    for _ in range(3):
        node.time += 6
        node.core.host.metrics.record_error(quote_log_message(message))
    assert await read_notes(node, await create_token(node, "", rules)) == [note]


async def test_tenants_error_without_a_mount_is_hidden_too(node):
    await create_namespaces(node, "team")
    await keep_failing(node, "read", "team/gone/a")
    token = await create_token(node, "", 'path "sys/problems" { capabilities = ["read"] }')
    assert await read_notes(node, token) == [("", HIDDEN)]


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize(
    ("deleted", "requested", "token", "mount", "text", "command"),
    [
        ("sys/mounts/v2", "v2/data/a", "root", "v2/", "the mount was disabled at 20", "secrets restore"),
        ("sys/auth/a/b", "auth/a/b/login", "", "auth/a/b/", "the mount was disabled at 20", "auth restore"),
        ("v2/metadata/a", "v2/data/a", "root", "v2/", "the requested secret was deleted", "trash restore"),
        ("v2/data/a", "v2/data/a", "root", "v2/", "the requested version", "MOUNT/undelete"),
        ("v2/data/a", "v2/subkeys/a", "root", "v2/", "the requested version", "MOUNT/undelete"),
        ("sys/mounts/v2", "v22/data/a", "root", "", "no handler for route", "monitor"),
    ],
)
async def test_note_names_what_was_deleted(node, namespace, deleted, requested, token, mount, text, command):
    await create_namespaces(node, "team")
    await node.request("update", f"{namespace}sys/auth/a/b", type="approle")
    await node.request("update", f"{namespace}sys/mounts/v2", type="kv", options={"version": "2"})
    await node.request("update", f"{namespace}v2/data/a", data={"k": "v"})
    await node.request("delete", namespace + deleted)
    for _ in range(10):
        node.time += 2
        with suppress(RequestError):
            await node.request("read", namespace + requested, token)
    (note,) = (await node.request("read", "sys/problems")).data["notes"]
    assert (note["mount"], text in note["summary"], command in note["remedy"]) == (namespace + mount, True, True)


async def test_only_a_secret_that_is_still_in_the_trash_counts_and_the_index_is_bounded(node, monkeypatch):
    monkeypatch.setattr(kv_trash, "INDEXED_ENTRIES_MAX", 2)
    await node.request("update", "sys/mounts/v2", type="kv", options={"version": "2"})
    engine = node.core.components.router.find("v2/").engine
    for name in "abc":
        node.time += 1
        await node.request("update", f"v2/data/{name}", data={"k": "v"})
        await node.request("delete", f"v2/metadata/{name}")
    assert [name for name in "abcd" if kv_trash.is_in_trash(engine, name)] == ["b", "c"]
    await kv_trash.erase_entries(engine, [key for key, each in kv_trash.iter_trash(engine) if each.path == "b"])
    assert not kv_trash.is_in_trash(engine, "b")


@pytest.mark.parametrize(
    ("error", "path", "is_visible"),
    [
        (QuotedError("it broke", "kv/"), "kv/team/*", True),
        (QuotedError("it broke", "kv/"), "sys/mounts", True),
        (QuotedError("it broke", "kv/"), "kv2/*", False),
        (QuotedError("it broke", "kv/"), "sys/auth", False),
        (QuotedError("it broke", "kv/"), "sys/monitor", False),
        (QuotedError("it broke", "auth/jwt/"), "sys/auth", True),
        (QuotedError("it broke", "auth/jwt/"), "sys/mounts", False),
        (QuotedError("it broke", is_logged=True), "sys/monitor", True),
        (QuotedError("it broke", is_logged=True), "sys/mounts", False),
        (QuotedError("it broke"), "kv2/*", True),
    ],
)
async def test_note_needs_access_to_its_mount_or_to_the_log(node, error, path, is_visible):
    rules = "".join(f'path "{each}" {{ capabilities = ["read"] }}\n' for each in ("sys/problems", path))
    token = await create_token(node, "", rules)
    for _ in range(3):
        node.time += 6
        node.core.host.metrics.record_error(error)
    assert await read_notes(node, token) == [(error.mount, "it broke") if is_visible else ("", HIDDEN)]


# --- a cluster


@pytest.mark.slow
def test_errors_of_a_standbys_workers_listeners_and_log_reach_the_active_node(tmp_path):
    cluster = KVCluster(tmp_path, 2, binary=write_workers_only_command(tmp_path), environment=PATIENT)
    try:
        cluster.bootstrap()
        cluster.eventually(lambda: all(len(workers(node)) == 2 for node in cluster), "all workers serve")
        (standby,) = cluster.standbys()
        cluster.root(standby, "POST", "sys/auth/jwt", {"type": "jwt"})
        unreachable = {"jwks_url": f"http://127.0.0.1:{free_port()}/keys"}

        def wait_for_note(node, text, *request, token=cluster.token):
            notes = []

            def is_quoted():
                standby.request(*request, token=token)
                time.sleep(0.2)
                notes[:] = cluster.root(standby, "GET", "sys/problems").data["notes"]
                return any(each["node"] == node.name and text in each["summary"] for each in notes)

            wait_for(is_quoted, lambda: notes, 90)

        wait_for_note(standby, "permission denied: invalid token", "GET", "cubbyhole/a", token="revoked")
        wait_for_note(standby, "cannot write to a path ending in ...", "POST", "cubbyhole/a/", {})
        wait_for_note(cluster.leader(), "configuration rejected", "POST", "auth/jwt/config", unreachable)
        assert "notes" not in standby.request("GET", "sys/problems/public").data
    finally:
        cluster.close()
