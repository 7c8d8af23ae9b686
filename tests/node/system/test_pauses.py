"""No request blocks the event loop for long, because that loop also sends a leader's heartbeats.

Every operation of every declared path is sent with each field a hundred times its usual size. The objects that the
paths need are created first, unless that requires an external system.
"""

import asyncio
import re
import socket

import pytest
from support.harness.faults.pauses import BLOCKING_CALLS_MAX, counted_calls, pauses
from support.harness.node import running_node

from strongroom_node.sdk import fields
from strongroom_node.sdk.errors import PolicyDenied, RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system import profiles
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration

SECONDS_MAX = 0.15
"""Three times the target, for busy machines. A leader that is silent for 0.3 to 0.6 s is replaced."""

MANY = 10_000
TEXT = "a.b " * 25_000
POLICY = "".join(f'path "secret/data/{number}/*" {{ capabilities = ["read"] }}\n' for number in range(MANY))
ENGINES = ("kv-v1", "kv-v2", "ssh", "totp", "transit")
METHODS = ("approle", "aws", "cert", "github", "jwt", "kubernetes", "ldap", "oidc", "okta", "radius", "userpass")
DISRUPTIVE_PATHS = re.compile(r"sys/(seal|step-down|storage/raft/.*)|auth/token/revoke-self")
"""Paths that would stop the node or revoke the test's token."""

PREPARED = (
    ("auth/approle/role/x", {"secret_id_num_uses": 0}),
    ("auth/token/roles/x", {}),
    ("auth/userpass/users/x", {"password": "x"}),
    ("identity/entity", {"name": "x"}),
    ("identity/group", {"name": "x"}),
    ("kv-v1/x", {"x": "x"}),
    ("kv-v2/data/x", {"data": {"x": "x"}}),
    ("ssh/config/ca", {"generate_signing_key": True, "key_type": "ed25519"}),
    ("ssh/roles/x", {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*"}),
    ("sys/policies/acl/x", {"policy": 'path "x" {}'}),
    ("totp/keys/x", {"generate": True, "issuer": "x", "account_name": "x"}),
    ("transit/keys/x", {"exportable": True}),
)


def build_large_value(name, field):
    """Return a valid value for a field, at a hundred times its usual size."""
    if name == "policy":
        return POLICY
    match field:
        case fields.Bool() | fields.Int() | fields.Number() | fields.Duration():
            return None
        case fields.StringList():
            return [f"name{number}" for number in range(MANY)]
        case fields.AnyValue():
            return [{"plaintext": "eHg=", "input": "eHg=", "ciphertext": "vault:v1:eHg="}] * MANY
        case fields.KeyValue() | fields.Map():
            return {f"name{number}": "value" for number in range(MANY)}
    return TEXT


def iter_requests(core):
    """Yield the operation, path and fields of requests to every declared path."""
    for mount in list(core.components.mounts.all().values()):
        for path in core.components.router.get_route(mount).table.paths:
            url = mount.path + re.sub(r"\{\w+[+*]?\}", "x", path.pattern)
            if DISRUPTIVE_PATHS.fullmatch(url) is not None:
                continue
            values = {
                name: build_large_value(name, field) for name, field in path.fields.items() if name not in path.captures
            }
            values = {name: value for name, value in values.items() if value is not None}
            for operation in path.handlers:
                yield operation, url, {}
                if operation in {Operation.UPDATE, Operation.PATCH}:
                    yield from ((operation, url, {name: value}) for name, value in values.items())
                    yield operation, url, values


async def measure_stall(core, operation, path, data):
    """Return the longest time, in seconds, for which one request blocked the event loop."""
    slash = "/" if operation in {Operation.LIST, Operation.SCAN} and not path.endswith("/") else ""
    request = Request(operation, path + slash, dict(data), id="r", token="root", remote_address="127.0.0.1", headers={})
    with pauses() as stalls:
        try:
            async with asyncio.timeout(60):
                await core.dispatcher.handle(request)
        except RequestError, StorageError, TimeoutError:
            pass
    return stalls.longest


@pytest.fixture
def offline(monkeypatch):
    """Fail every connection and name lookup."""

    def reject(*_args, **_more):
        raise OSError("this test allows no connection")

    for name in ("connect", "connect_ex", "sendto"):
        monkeypatch.setattr(socket.socket, name, reject)
    monkeypatch.setattr(socket, "getaddrinfo", reject)
    for name in ("create_connection", "create_datagram_endpoint"):
        monkeypatch.setattr(asyncio.base_events.BaseEventLoop, name, reject)


@pytest.mark.usefixtures("offline")
async def test_no_request_blocks_the_event_loop_for_long(monkeypatch):
    """Needs a clock: a single native call, such as a key generation or a regular expression, can block the loop."""
    monkeypatch.setattr(profiles, "PROFILE_SECONDS_DEFAULT", 1)  # `pauses` uses a core while the request waits
    async with running_node() as node:
        core = node.core
        for name in ENGINES:
            await node.request("update", f"sys/mounts/{name}", type=name)
        for name in METHODS:
            await node.request("update", f"sys/auth/{name}", type=name)
        for path, data in PREPARED:
            await node.request("update", path, **data)
        slow = []
        for operation, path, data in sorted(iter_requests(core), key=lambda request: request[0] is Operation.DELETE):
            seconds = await measure_stall(core, operation, path, data)
            if seconds > SECONDS_MAX:  # a single measurement may be noise
                seconds = min(seconds, await measure_stall(core, operation, path, data))
            if seconds > SECONDS_MAX:
                slow.append(f"{operation} {path} {sorted(data)[:3]} {seconds * 1000:.0f} ms")
        assert slow == []
        assert (await node.request("read", "auth/token/lookup-self")).data["policies"] == ["root"]


@pytest.mark.parametrize(
    ("path", "data"),
    [
        ("sys/capabilities-self", {"paths": ["a/" * 1000 + str(number) for number in range(1000)]}),
        ("sys/watch", {"paths": {"a/" * 1000 + str(number): 0 for number in range(256)}, "wait": 0}),
    ],
)
async def test_paths_with_many_segments_in_a_body_do_not_block_the_event_loop(path, data):
    async with running_node() as node:
        token = (await node.request("update", "auth/token/create", policies=["default"])).auth.client_token
        with counted_calls() as calls:
            response = await node.request("update", path, token, **data)
            if response.stream is not None:
                assert [chunk async for chunk in response.stream.pieces]
        assert calls.most_per_iteration < BLOCKING_CALLS_MAX
        assert calls.total < 1000 * len(data["paths"])  # less than one call for each segment


async def test_checking_capabilities_of_a_thousand_paths_does_not_block_the_event_loop():
    rules = "".join(f'path "{"a/" * (each % 40)}+/{"+/" * (each // 40)}x*" {{}}\n' for each in range(400))
    async with running_node() as node:
        await node.policy("deep", rules + 'path "sys/capabilities-self" { capabilities = ["update"] }')
        token = await node.token("deep")
        with counted_calls() as calls:
            await node.request(
                "update", "sys/capabilities-self", token, paths=["a/" * 60 + str(n) for n in range(1000)]
            )
        assert calls.most_per_iteration < BLOCKING_CALLS_MAX


async def test_long_policy_is_not_recompiled_for_a_request_to_a_case_insensitive_path():
    """The first request for such a name needs the rules synchronously, so they cannot be compiled on a thread."""
    async with running_node() as node:
        await node.request("update", "sys/auth/up", type="userpass")
        own = "".join(
            f'path "{prefix}/Boss" {{ capabilities = ["deny"] }}' for prefix in ("auth/up/users", "sys/policy")
        )
        await node.policy("long", f'{POLICY} path "*" {{ capabilities = ["read"] }} {own}')
        token = await node.token("long")
        await node.request("read", "sys/mounts", token)
        for path in ("auth/up/users", "sys/policy"):
            with counted_calls() as calls:
                assert isinstance(await node.expect_error("read", f"{path}/boss", token), PolicyDenied)
            assert calls.most_per_iteration < BLOCKING_CALLS_MAX / 3


@pytest.mark.parametrize(
    ("operation", "path", "data"),
    [
        ("read", "sys/internal/ui/mounts", {}),
        ("read", "sys/internal/ui/mounts/secret", {}),
        ("read", "sys/internal/specs/openapi", {}),
        ("read", "sys/generate-root/attempt", {}),
        ("update", "sys/watch", {"paths": {"secret/data/1/a": 0}, "wait": 0}),
        ("update", "sys/capabilities", {"paths": ["secret/data/1/a"]}),
    ],
)
async def test_long_policy_is_compiled_off_the_event_loop_on_paths_without_an_acl_check(operation, path, data):
    async with running_node() as node:
        node.core.seal_manager.access.configure(["generate-root"])
        await node.policy("long", POLICY)
        token, chunks = await node.token("long"), None
        if path == "sys/capabilities":
            token, data = "root", {**data, "token": token}
        if path == "sys/internal/specs/openapi":
            await node.request(operation, path)  # to load its modules
        with counted_calls() as calls:
            response = await node.request(operation, path, token, **data)
            if response.stream is not None:
                chunks = [chunk async for chunk in response.stream.pieces]
        assert calls.most_per_iteration < BLOCKING_CALLS_MAX
        assert chunks is None or b"permission" not in b"".join(chunks)
