"""No request holds the event loop for long, whatever it asks for: the same loop sends a leader's heartbeats.

Every operation of every declared path is asked with each field a hundred times as large as usual. What answers is set up
first, as far as that needs nobody outside.
"""

import asyncio
import re
import socket

import pytest
from support.harness.faults.pauses import pauses
from support.harness.node import running_node

from strongroom_node.sdk import fields
from strongroom_node.sdk.errors import PolicyDenied, RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration

SECONDS_MAX = 0.15
"""Three times what is aimed at, for busy machines. A leader is replaced that is silent for 0.3 to 0.6 s."""

MANY = 10_000
TEXT = "a.b " * 25_000
POLICY = "".join(f'path "secret/data/{number}/*" {{ capabilities = ["read"] }}\n' for number in range(MANY))
ENGINES = ("kv-v1", "kv-v2", "ssh", "totp", "transit")
METHODS = ("approle", "aws", "cert", "github", "jwt", "kubernetes", "ldap", "oidc", "okta", "radius", "userpass")
ENDS_IT_ALL = re.compile(r"sys/(seal|step-down|storage/raft/.*)|auth/token/revoke-self")
"""What would leave nobody to ask, or nobody who may ask."""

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


def large(name, field):
    """A value that fits the field and is a hundred times as large as most."""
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


def questions(core):
    """Operation, path and fields of everything that can be asked."""
    for mount in list(core.components.mounts.all().values()):
        for path in core.components.router.get_route(mount).table.paths:
            where = mount.path + re.sub(r"\{\w+[+*]?\}", "x", path.pattern)
            if ENDS_IT_ALL.fullmatch(where) is not None:
                continue
            given = {name: large(name, field) for name, field in path.fields.items() if name not in path.captures}
            given = {name: value for name, value in given.items() if value is not None}
            for operation in path.handlers:
                yield operation, where, {}
                if operation in {Operation.UPDATE, Operation.PATCH}:
                    yield from ((operation, where, {name: value}) for name, value in given.items())
                    yield operation, where, given


async def held(core, operation, path, data):
    """Seconds for which one request held the loop at most."""
    slash = "/" if operation in {Operation.LIST, Operation.SCAN} and not path.endswith("/") else ""
    request = Request(operation, path + slash, dict(data), id="r", token="root", remote_address="127.0.0.1", headers={})
    with pauses() as found:
        try:
            async with asyncio.timeout(60):
                await core.dispatcher.handle(request)
        except (RequestError, StorageError, TimeoutError):
            pass
    return found.longest


@pytest.fixture
def nobody_outside(monkeypatch):
    """Nothing leaves the process."""

    def refuse(*_args, **_more):
        raise OSError("a test asks nobody outside")

    for name in ("connect", "connect_ex", "sendto"):
        monkeypatch.setattr(socket.socket, name, refuse)
    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    for name in ("create_connection", "create_datagram_endpoint"):
        monkeypatch.setattr(asyncio.base_events.BaseEventLoop, name, refuse)


@pytest.mark.usefixtures("nobody_outside")
async def test_no_request_holds_the_loop_for_long():
    async with running_node() as node:
        core = node.core
        for name in ENGINES:
            await node.request("update", f"sys/mounts/{name}", type=name)
        for name in METHODS:
            await node.request("update", f"sys/auth/{name}", type=name)
        for path, data in PREPARED:
            await node.request("update", path, **data)
        slow = []
        for operation, path, data in sorted(questions(core), key=lambda asked: asked[0] is Operation.DELETE):
            seconds = await held(core, operation, path, data)
            if seconds > SECONDS_MAX:  # once may be chance
                seconds = min(seconds, await held(core, operation, path, data))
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
async def test_paths_in_a_body_may_have_very_many_segments(path, data):
    async with running_node() as node:
        token = (await node.request("update", "auth/token/create", policies=["default"])).auth.client_token
        with pauses() as found:
            response = await node.request("update", path, token, **data)
            if response.stream is not None:
                assert [piece async for piece in response.stream.pieces]
        assert found.longest < SECONDS_MAX


async def test_a_thousand_paths_are_looked_up_in_turns():
    rules = "".join(f'path "{"a/" * (each % 40)}+/{"+/" * (each // 40)}x*" {{}}\n' for each in range(400))
    async with running_node() as node:
        await node.policy("deep", rules + 'path "sys/capabilities-self" { capabilities = ["update"] }')
        token = await node.token("deep")
        with pauses() as found:
            await node.request(
                "update", "sys/capabilities-self", token, paths=["a/" * 60 + str(n) for n in range(1000)]
            )
        assert found.longest < SECONDS_MAX


async def test_long_policies_are_not_compiled_anew_for_names_in_any_case():
    """That happens when a mount is first asked for such a name, and nobody can wait for it elsewhere."""
    async with running_node() as node:
        await node.request("update", "sys/auth/up", type="userpass")
        own = "".join(f'path "{where}/Boss" {{ capabilities = ["deny"] }}' for where in ("auth/up/users", "sys/policy"))
        await node.policy("long", f'{POLICY} path "*" {{ capabilities = ["read"] }} {own}')
        token = await node.token("long")
        await node.request("read", "sys/mounts", token)
        for path in ("auth/up/users", "sys/policy"):
            with pauses() as found:
                assert isinstance(await node.expect_error("read", f"{path}/boss", token), PolicyDenied)
            assert found.longest < SECONDS_MAX / 3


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
async def test_long_policies_are_read_aside_also_where_no_policy_is_asked(operation, path, data):
    async with running_node() as node:
        await node.policy("long", POLICY)
        token, asking = await node.token("long"), None
        if path == "sys/capabilities":
            token, data = "root", {**data, "token": token}
        if path == "sys/internal/specs/openapi":
            await node.request(operation, path)  # to load its modules
        with pauses() as found:
            response = await node.request(operation, path, token, **data)
            if response.stream is not None:
                asking = [piece async for piece in response.stream.pieces]
        assert found.longest < SECONDS_MAX
        assert asking is None or b"permission" not in b"".join(asking)
