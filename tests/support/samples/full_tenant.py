"""A tenant that has reached all limits of `policy/limits.py` together, and the requests whose cost depends on them."""

import asyncio
import json
import tracemalloc
from contextlib import asynccontextmanager

from support.harness.namespaces import create_namespaces
from support.samples.crowds import BATCH, write_all

from strongroom_node.policy.builtin import DEFAULT_TEXT
from strongroom_node.policy.limits import LIMITS
from strongroom_node.system.control_groups import AUTHORIZATIONS_MAX
from strongroom_node.watch.registry import SUBSCRIPTIONS_PER_TOKEN_MAX

MAXIMUM = {limit.name: limit.maximum for limit in LIMITS}
DEFAULT_RULES = 1000
FILLER_RULES = 5000
"""With the other lists at their limits, this many more rules reach the memory limit."""

LARGEST_POLICY = 'path "a" { capabilities = ["read"] }\n' * 22_000
"""As many rules as the parser's limit on tokens permits."""

HANDSHAKE = {
    "Connection": "upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "A" * 22 + "==",
}


def format_rule(path, extra="", capabilities=("create", "read", "update", "list", "subscribe")):
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities)}\n{extra} }}\n'


def format_list(pattern, count):
    return json.dumps([pattern.format(number) for number in range(count)])


def format_conditions(number):
    """Return one of the policies with conditions. All of them apply to the same two paths."""
    factor_count = MAXIMUM["control group factors"] // MAXIMUM["policies with a control group or MFA"]
    groups = format_list("g{}", MAXIMUM["approver groups"] // MAXIMUM["control group factors"])
    identity = f"identity {{ group_names = {groups}\n approvals = 999 }}"
    factors = "".join(f'factor "f{number}-{index}" {{ {identity} }}\n' for index in range(factor_count))
    methods = format_list("m{}", MAXIMUM["distinct MFA methods"])
    control_group = format_rule("kv/+/controlled", f"control_group {{ {factors} }}")
    return control_group + format_rule("kv/+/mfa", f"mfa_methods = {methods}")


def build_policies():
    """Return the texts of one token's policies, by name."""
    event_types = format_list("*v*d*a*t*a*-*w*{}*e", MAXIMUM["distinct event types"] - 1)[:-1] + ', "kv*"]'
    policies = {
        "default": DEFAULT_TEXT + "".join(format_rule(f"d/{number}", "", ["read"]) for number in range(DEFAULT_RULES)),
        "admin": "".join(map(format_rule, ("sys/*", "auth/token/create")))
        + format_rule("kv/*", f"subscribe_event_types = {event_types}")
        + format_rule("+/" * (MAXIMUM["segments in one path"] - 1)),
        "filler": "".join(format_rule(f"sys/policies/acl/P{number}", "", ["read"]) for number in range(FILLER_RULES)),
        "templates": "".join(
            format_rule(f"t{number}/" + "{{identity.entity.name}}" * 20, "", ["deny"])
            for number in range(MAXIMUM["templates"] // 20 - 1)
        ),
    }
    parts = 10
    values = format_list("*v{}*", MAXIMUM["parameter values"] // parts)
    names = format_list("r{}", MAXIMUM["parameters"] // parts - 1)
    for number in range(parts):
        policies[f"values{number}"] = format_rule(
            "kv/data/constrained", f"denied_parameters = {{ p{number} = {values} }}"
        )
        policies[f"values{number}"] += format_rule("kv/data/required", f"required_parameters = {names}")
    for number in range(MAXIMUM["policies with a control group or MFA"]):
        policies[f"c{number}"] = format_conditions(number)
    for number in range(MAXIMUM["policies"] - len(policies)):
        policies[f"p{number}"] = format_rule(f"kv/data/{number}", "", ["read"])
    return policies


class FullTenant:
    """The namespace `t/`, with a token that has all policies, and a request that lacks one of the most approvals."""

    def __init__(self, node):
        self.node = node
        self.policies = build_policies()
        self.token = self.approver = self.accessor = ""

    async def write(self, path, /, **body):
        return await self.node.request("update", f"t/{path}", "root", body)

    async def send(self, operation, path, body=(), token=""):
        return await self.node.request(operation, f"t/{path}", token or self.token, body)

    async def create_token(self, alias, policies):
        return (await self.write("auth/token/create/people", entity_alias=alias, policies=policies)).auth

    async def set_up(self):
        await create_namespaces(self.node, "t")
        await self.node.request("update", "sys/events/recording")
        await self.write("sys/mounts/kv", type="kv-v2")
        await self.write("auth/token/roles/people", allowed_entity_aliases=["*"])
        texts = {**self.policies, "approver": format_rule("sys/control-group/*")}
        await write_all(self.node, [(f"t/sys/policies/acl/{name}", {"policy": text}) for name, text in texts.items()])
        self.token = (await self.create_token("owner", list(self.policies))).client_token

    async def add_approvals(self):
        approvers = [await self.create_token(f"a{number}", ["approver"]) for number in range(AUTHORIZATIONS_MAX)]
        for number in range(MAXIMUM["approver groups"] // MAXIMUM["control group factors"]):
            await self.write(f"identity/group/name/g{number}", member_entity_ids=[each.entity_id for each in approvers])
        self.accessor = (await self.send("read", "kv/data/controlled")).wrap_info.accessor
        *others, self.approver = (approver.client_token for approver in approvers)
        for token in others:
            await self.send("update", "sys/control-group/authorize", {"accessor": self.accessor}, token)

    def list_policy_requests(self):
        """Return the arguments of `send` for requests that compile or read the policies. The first one compiles."""
        query = {"path": "kv/data/controlled", "operation": "read"}
        return [
            ("read", "auth/token/lookup-self"),
            ("read", "sys/policies/acl/p1"),
            ("update", "sys/policies/acl/largest", {"policy": LARGEST_POLICY}),
            ("update", "kv/data/constrained", {"data": {}, "p0": "x" * 100}),
            ("read", "kv/data/controlled"),
            ("update", "sys/capabilities-self", {"paths": ["kv/data/controlled", "a/" * 200]}),
            ("read", "sys/internal/ui/resultant-acl"),
            ("read", "sys/internal/ui/mounts"),
            ("update", "auth/token/create"),
            ("update", "sys/explain", query),
        ]

    def list_approval_requests(self):
        body = {"accessor": self.accessor}
        return [
            ("update", "sys/control-group/authorize", body, self.approver),
            ("update", "sys/control-group/request", body),
            ("read", "sys/control-group/pending", {}, self.approver),
        ]

    async def measure_peak_bytes(self, requests):
        """Send requests, and return the most memory that one of them allocated. It includes what they cache."""
        peaks = []
        for request in requests:
            tracemalloc.start()
            try:
                await self.send(*request)
                peaks.append(tracemalloc.get_traced_memory()[1])
            finally:
                tracemalloc.stop()
        return max(peaks)

    @asynccontextmanager
    async def subscribe(self, count=SUBSCRIPTIONS_PER_TOKEN_MAX):
        """Open subscriptions, and yield a function that writes a secret and waits until each has its event."""
        path, streams = "t/sys/events/subscribe/*", []

        async def receive_event(stream):
            async for frames in stream:
                if any(b"kv/data/event" in frame.payload for frame in frames):
                    return

        async def write_secret():
            receivers = []
            for stream in streams:
                receivers.append(asyncio.create_task(receive_event(stream)))
                if len(receivers) % BATCH == 0:
                    await asyncio.sleep(0)
            await self.send("update", "kv/data/event", {"data": {}})
            await asyncio.gather(*receivers)

        try:
            for _ in range(count):
                response = await self.node.request("read", path, self.token, headers=HANDSHAKE)
                streams.append(aiter(response.stream.pieces))
                await anext(streams[-1])
            yield write_secret
        finally:
            for stream in streams:
                await stream.aclose()
