"""Under generated policies, a tool reveals and changes only what its token can through the ordinary API.

Each case runs one tool, and then sends the ordinary requests with the same token. One that waits for approval
counts as denied. A failure prints its policy.
"""

import json
import random
from collections import Counter

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import dump_folder, put
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node, store_policy
from support.suites.acl_oracle import oracle_deciding_pattern

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros

pytestmark = pytest.mark.integration

CAPABILITIES = ("create", "read", "update", "delete", "list")
CONSTRAINTS = (
    'denied_parameters = { "version" = [] }',
    'denied_parameters = { "data" = [{ "value" = "old" }, { "value" = "new" }] }',
    'denied_parameters = { "custom_metadata" = [] "versions" = [] }',
    'max_wrapping_ttl = "1m"',
)
CONTROLLED = ("", '"read"', '"create", "update"', '"delete"', '"list"')
LIVE = ("a/changed", "a/tagged", "a/b/history", "b/created", "b/deleted")
REMOVED = ("a/removed-tagged", "b/removed")
LOCATIONS = ("a/", "a/b/", "b/", "")


def get_folder(path):
    return path[: path.rfind("/") + 1]


def format_rule(pattern, capabilities, constraint=""):
    return f'path "{pattern}" {{ capabilities = {json.dumps(list(capabilities))} {constraint} }}\n'


def format_control_group(controlled):
    identity = 'identity { group_names = ["security"]\n approvals = 1 }'
    return f'control_group {{ factor "f" {{ controlled_capabilities = [{controlled}]\n {identity} }} }}'


def generate_kv_policy(generator):
    """Allow everything and then restrict a few paths, so that many requests just pass or just fail."""
    policy = format_rule("sys/*", ["update"]) + format_rule("kv/*", CAPABILITIES)
    for _ in range(generator.randint(1, 2)):
        prefix = generator.choice(["data", "data", "metadata", "metadata", "undelete"])
        rest = generator.choice(["*", "*", "*", "a/*", "b/*", "c/*", "+/b/*", "a/", "a/b/", "b/", *LIVE[:2]])
        kind = generator.choice(
            ["deny", "constrain", "control", "control", "drop", "drop", "forbid writes", "forbid writes"]
        )
        capabilities = generator.sample(CAPABILITIES, generator.randint(3, 4) if kind == "drop" else 5)
        constraint = generator.choice(CONSTRAINTS) if kind == "constrain" else ""
        if kind == "control":
            constraint = format_control_group(generator.choice(CONTROLLED))
        capabilities = {"deny": ["deny"], "forbid writes": ["read", "list", "delete"]}.get(kind, capabilities)
        policy += format_rule(f"kv/{prefix}/{rest}", capabilities, constraint)
    return policy


class Case:
    """One token, whose policy changes from case to case, and the secrets that it works on."""

    def __init__(self, node, token):
        self.node, self.token, self.generator = node, token, random.Random(1)
        self.policy, self.before_changes, self.secrets = "", "", {}

    async def set_policy(self, policy):
        self.policy = policy
        await store_policy(self.node.core.components, "generated", policy)

    async def send(self, operation, path, /, **data):
        """Return the response's data, which is empty if nothing was found or done, or None if it was not run."""
        try:
            response = await self.node.request(operation, path, self.token, **data)
        except PermissionDenied:
            return None
        except BadRequest, NotFound:
            return {}
        if response is not None and response.wrap_info is not None:
            await self.node.request(
                "update", "sys/control-group/deny", self.token, accessor=response.wrap_info.accessor
            )
            return None
        return (response and response.data) or {}

    async def require(self, operation, path, /, **data):
        assert await self.send(operation, path, **data) is not None, f"{operation} {path} is denied by\n{self.policy}"

    async def reset_secrets(self):
        node = self.node
        await node.request("delete", "sys/mounts/kv")
        await store_policy(node.core.components, "generated", "")  # some generated rules would block the mount
        await node.request("update", "sys/mounts/kv", type="kv-v2")
        await self.set_policy(self.policy)
        for name in {*LIVE, *REMOVED} - {"b/created"}:
            await put(node, f"kv/{name}", "old")
        for name in ("a/tagged", "a/removed-tagged"):
            await node.request("update", f"kv/metadata/{name}", custom_metadata={"owner": "ops"})
        await node.request("delete", "kv/data/a/b/history")
        await put(node, "kv/a/b/history", "new")
        self.before_changes = format_micros(seconds_to_micros(node.time + 1))
        node.time += 2
        for name in ("a/changed", "b/created"):
            await put(node, f"kv/{name}", "new")
        await node.request("delete", "kv/data/b/deleted")
        for name in REMOVED:
            await node.request("delete", f"kv/metadata/{name}")
        node.time += 1
        self.secrets = await dump_folder(node, "kv/")

    async def require_listed(self, response, named="", *, follows_rules=False):
        """Check that listings lead from the named location to each secret that a response or an error names.

        With `follows_rules`, a listable folder that the policy spells out needs no listing of its parents.
        """
        for name in {*LIVE, *REMOVED} - {named}:
            folders = [name[:end] for end in range(len(name), len(named) - 1, -1) if name[:end] in LOCATIONS]
            for folder in folders if name in repr(response) else ():
                await self.require("list", f"kv/metadata/{folder}")
                if follows_rules and any(f"/metadata/{one}" in self.policy for one in (folder, "+/b/")):
                    break

    async def run_tool(self, path, named, /, **fields):
        """Run a tool that may change secrets. Return the secrets after it, and start again from those before it."""
        try:
            response = (await self.node.request("update", path, self.token, **fields)).data
        except (PermissionDenied, BadRequest, NotFound) as error:
            response = error.messages
        await self.require_listed(response, named)
        before, after = self.secrets, await dump_folder(self.node, "kv/")
        for name in set(REMOVED) - {named}:
            assert name in after or name not in repr(response), f"{name} is named, but not restored:\n{self.policy}"
        if after != before:
            await self.reset_secrets()
        return before, after

    async def create_by_hand(self, name, metadata, value):
        await self.require("update", f"kv/data/{name}", data={"value": value})
        custom = metadata["custom_metadata"]
        if custom and await self.send("update", f"kv/metadata/{name}", custom_metadata=custom) is None:
            await self.node.request("delete", f"kv/metadata/{name}")  # try "create" in place of "update"
            await self.require("update", f"kv/metadata/{name}", custom_metadata=custom)


@pytest.fixture
async def case():
    async with running_node(undo_window=3600.0) as node:
        yield Case(node, await node.token("generated"))


async def test_search_and_watch_reveal_only_what_the_token_can_list_or_read(case):
    await case.reset_secrets()
    paths = [f"kv/{prefix}/{name}" for prefix in ("data", "metadata") for name in LIVE]
    paths += [f"kv/metadata/{folder}" for folder in LOCATIONS]
    counts = Counter()
    for number in range(150):
        unlistable_parent = "" if number % 10 else format_rule("kv/metadata/a/", ["deny"])
        await case.set_policy(generate_kv_policy(case.generator) + unlistable_parent)
        location = case.generator.choice(LOCATIONS)
        results = (await case.send("update", "sys/search", path=f"kv/{location}"))["results"]
        await case.require_listed(results, location, follows_rules=True)
        for result in results:
            if result["version"] and await case.send("read", f"kv/data/{result['name']}") is None:
                await case.require("read", f"kv/metadata/{result['name']}")
        response = await case.node.request("update", "sys/watch", case.token, paths=dict.fromkeys(paths), wait=0)
        watched = json.loads(b"".join([chunk async for chunk in response.stream.pieces]))["data"]
        response.stream.pieces.close()
        for path in watched["changed"]:
            await case.require("list" if path.endswith("/") else "read", path)
        counts.update(found=len(results), watched=len(watched["changed"]), refused=len(watched["refused"]))
    assert min(counts.values()) > 100, counts


async def test_move_and_copy_do_only_what_the_token_can_do_with_ordinary_requests(case):
    await case.reset_secrets()
    transfers = 0
    for _ in range(140):
        await case.set_policy(generate_kv_policy(case.generator))
        source, is_copy = case.generator.choice([*LOCATIONS[:3], *LIVE[:3]]), case.generator.random() < 0.5
        before, after = await case.run_tool("sys/move", source, to="kv/c/", copy=is_copy, **{"from": f"kv/{source}"})
        for target in sorted(after.keys() - before.keys()):
            name = get_folder(source) + target.removeprefix("c/")
            await case.require_listed(name, source)
            metadata, values = after[target]
            for number, version in metadata["versions"].items():
                if version["deletion_time"]:
                    await case.require("update", f"kv/undelete/{name}", versions=[number])
                await case.require("read", f"kv/data/{name}", version=number)
            await case.require("read", f"kv/metadata/{name}")
            await case.create_by_hand(target, metadata, values[-1])
            for value in values[1:]:
                await case.require("update", f"kv/data/{target}", data={"value": value})
            if name not in after:
                await case.require("delete", f"kv/metadata/{name}")
        if after != before:
            transfers += 1
            await case.reset_secrets()
    assert 30 < transfers < 110


async def test_undo_does_only_what_the_token_can_do_with_ordinary_requests(case):
    await case.reset_secrets()
    counts = Counter()
    for _ in range(120):
        await case.set_policy(generate_kv_policy(case.generator))
        path = case.generator.choice(["", "", "", "a/", "b/", "a/changed", *REMOVED])
        before, after = await case.run_tool("sys/undo", path, path=f"kv/{path}", to=case.before_changes, partial=True)
        changed = [name for name in after if after[name] != before.get(name)]
        for name in changed:
            metadata, values = after[name]
            is_written_again = name not in before or len(values) > len(before[name][1])
            if is_written_again or await case.send("read", f"kv/metadata/{name}") is None:
                await case.require("read", f"kv/data/{name}", version="1")
            if name not in before:
                await case.create_by_hand(name, metadata, values[-1])
                await case.require("update", f"kv/undelete/{name}", versions=[1])
            elif len(values) > len(before[name][1]):
                await case.require("update", f"kv/data/{name}", data={"value": values[-1]})
            elif values[-1] is None:
                await case.require("delete", f"kv/data/{name}")
            else:
                await case.require("update", f"kv/undelete/{name}", versions=[1])
        counts.update(changed)
        if changed:
            await case.reset_secrets()
    assert counts.keys() == {"a/changed", "b/created", "b/deleted", *REMOVED}, counts


def is_secret_denied(rules, path):
    """Apply the documented rule to a path below `data/` with the independent ACL model."""
    metadata = path.replace("/data/", "/metadata/")
    checks = ((path, False), (metadata, False), (get_folder(metadata), True))
    return any(rules.get(oracle_deciding_pattern(rules.items(), *check)) == {"deny"} for check in checks)


async def test_audit_search_returns_exactly_the_entries_whose_path_is_not_denied(tmp_path):
    async with run_audited_node(tmp_path) as node:
        case = Case(node, await node.token("generated"))
        await create_namespaces(node, "n")
        paths = [f"{namespace}kv/data/{name}" for namespace in ("", "n/") for name in LIVE]
        for namespace in ("", "n/"):
            await node.request("update", f"{namespace}sys/mounts/kv", type="kv-v2")
        for path in paths:
            await node.request("update", path, data={"k": "v"})
        await wait_for_entries(node, tmp_path)
        hidden_count = 0
        for _ in range(60):
            segments = (["kv", "n/kv", "+/kv"], ["data", "metadata", "+"], ["a/*", "b/", "+/b/*", "a/t*", *LIVE[:2]])
            rules = {"/".join(map(case.generator.choice, segments)): {"deny"} for _ in range(3)}
            rules["sys/audit-find"] = {"update", "sudo"}
            await case.set_policy("".join(format_rule(*rule) for rule in rules.items()))
            prefix = case.generator.choice(["kv/", "n/", "n/kv/data/"])
            data = await case.send("update", "sys/audit-find", path=prefix + "*")
            matching = [path for path in paths if path.startswith(prefix)]
            expected = [path for path in matching if not is_secret_denied(rules, path)]
            assert sorted(one["path"] for one in data["entries"] if "/data/" in one["path"]) == sorted(expected), rules
            assert data["hidden"] == len(matching) - len(expected), rules
            hidden_count += data["hidden"]
        assert hidden_count > 30


async def test_lease_owners_endpoint_shows_and_revokes_only_leases_that_the_token_can_list_or_revoke_directly(case):
    node, counts = case.node, Counter()
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/roles/r", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
    await node.policy("app", format_rule("ssh/*", ["update"]))
    for number in range(40):
        token = await node.token("app", display_name=f"app{number}")
        secret = (await node.request("update", "ssh/creds/r", token, ip="10.0.0.1")).secret.lease_id
        owners = (await node.request("list", "sys/leases/owners")).data["key_info"]
        (owner_id,) = (one for one, owner in owners.items() if f"app{number} " in owner["name"])
        login = node.core.components.tokens.lookup(token).lease_id
        segments = (["lookup", "revoke", "revoke-prefix"], ["auth/*", "ssh/*", "+/creds/r/*", "ssh/creds/r/", "x/*"])
        denied = ["sys/leases/" + "/".join(map(case.generator.choice, segments)) for _ in range(2)]
        restriction = ([*CAPABILITIES, "sudo"], format_control_group("")) if number % 2 else (["deny"],)
        denials = "".join(format_rule(pattern, *restriction) for pattern in denied)
        await case.set_policy(format_rule("sys/leases/*", [*CAPABILITIES, "sudo"]) + denials)
        shown = [await case.send("list", "sys/leases/owners"), await case.send("read", f"sys/leases/owners/{owner_id}")]
        for path in ("ssh/creds/r", "auth/token/create"):
            if path in repr(shown):
                await case.require("list", f"sys/leases/lookup/{path}")
        revoked = await case.send("update", f"sys/leases/revoke-owner/{owner_id}")
        is_revoked = {login: node.core.components.tokens.lookup(token) is None, secret: revoked["secrets"]}
        for lease_id in filter(is_revoked.get, is_revoked):
            await case.require("update", f"sys/leases/revoke/{lease_id}")
            await case.require("update", f"sys/leases/revoke-prefix/{lease_id}")
        counts.update({name: revoked[name] for name in ("tokens", "secrets", "hidden")})
    assert min(counts.values()) > 5, counts
