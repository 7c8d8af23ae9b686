"""After a forced promotion, lost denials are repeated, and each lost request is reported by its accessor and path."""

import msgspec
import pytest

from strongroom_node.core.approvals.records import Participant
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sites import loss_report
from strongroom_node.sites.loss_report import LostRevocations

pytestmark = pytest.mark.integration

RULES = """path "kv/*" {
  capabilities  = ["read"]
  control_group = { factor "ops" { identity { group_names = ["ops"] approvals = 1 } } }
}
path "sys/control-group/authorize" { capabilities = ["update"] }"""


class Namespace:
    """A requester and an approver in one namespace of the primary."""

    def __init__(self, site, prefix):
        self.site, self.prefix, self.requests = site, prefix, {}

    async def send(self, path, caller=None, /, **body):
        return await self.site.request("update", self.prefix + path, token=caller, body=body)

    async def set_up(self):
        await self.send("kv/data/db", data={"a": "b"})
        await self.send("sys/policies/acl/p", policy=RULES)
        await self.send("auth/token/roles/r", allowed_entity_aliases=["*"])
        self.requester, self.approver = [
            (await self.send("auth/token/create/r", entity_alias=name, policies=["p"])).auth for name in ("ann", "bob")
        ]
        await self.send("identity/group/name/ops", member_entity_ids=[self.approver.entity_id])

    async def defer(self, name, *, is_approved=True):
        response = await self.site.request("read", self.prefix + "kv/data/db", token=self.requester.client_token)
        self.requests[name] = response.wrap_info
        if is_approved:
            await self.decide("authorize", name, self.approver)

    async def decide(self, action, name, caller, **body):
        await self.send(
            f"sys/control-group/{action}", caller.client_token, accessor=self.requests[name].accessor, **body
        )

    async def unwrap(self, name):
        return await self.send("sys/wrapping/unwrap", token=self.requests[name].token)

    def format_path(self, name, action="request"):
        return f"{self.prefix}sys/control-group/{action}/{self.requests[name].accessor}/kv/data/db"


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_lost_denial_is_repeated_and_every_lost_request_is_reported_by_accessor_and_path(pair, prefix):
    east, west = pair.east, pair.west
    if prefix:
        await east.request("update", "sys/namespaces/team")
        await east.request("update", "team/sys/mounts/kv", type="kv-v2")
    team = Namespace(east, prefix)
    await team.set_up()
    for name in ("denied", "withdrawn", "executed", "revoked", "untouched", "obsolete"):
        await team.defer(name)
    await team.defer("approved", is_approved=False)
    await team.send("auth/token/revoke-accessor", accessor=team.requests["obsolete"].accessor)
    await pair.link()
    await pair.partition()
    await team.defer("created")  # this also removes the obsolete index entry
    await team.defer("created and executed")
    await team.decide("deny", "denied", team.approver, reason="not today")
    await team.decide("deny", "withdrawn", team.requester)
    await team.decide("authorize", "approved", team.approver)
    await team.send("auth/token/revoke-accessor", accessor=team.requests["revoked"].accessor)
    for name in ("executed", "created and executed"):
        await team.unwrap(name)
    await team.send("cubbyhole/approval", team.requester.client_token, denial="a caller's own data")
    await west.dr("secondary/promote", force=True)
    pair.is_partitioned = False
    await pair.until(lambda: west.core.replication.store.state.merged_loss_report_id)
    report = await west.read("sys/replication/dr/lost")
    assert report["exact"]
    assert {change["path"]: change["operation"] for change in report["changes"]} == {
        team.format_path("denied", "deny"): "written",
        **{team.format_path(name): "written" for name in ("approved", "created")},
        **{team.format_path(name): "deleted" for name in ("withdrawn", "executed", "revoked", "created and executed")},
    }
    rules = f'path "sys/*" {{ capabilities = ["read"] }}\npath "{prefix}kv/*" {{ capabilities = ["deny"] }}'
    await west.request("update", "sys/policies/acl/operator", policy=rules)
    operator = (await west.request("update", "auth/token/create", policies=["operator"])).auth.client_token
    assert (await west.read("sys/replication/dr/lost", token=operator))["changes"] == []
    # An older new primary ignores the denials, and revokes their wrapping tokens instead.
    (revocations,) = loss_report.read(east.store.barrier).revocations.values()
    assert [key in revocations.tokens for key, _ in revocations.denials] == [True]
    team.site = west
    with pytest.raises(PermissionDenied, match=r"denied by .*: not today"):
        await team.unwrap("denied")
    for name in ("withdrawn", "executed", "revoked"):
        with pytest.raises(BadRequest, match="not valid"):
            await team.unwrap(name)
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap("approved")
    assert await team.unwrap("untouched")


def test_older_version_decodes_revocations_with_denials():
    fields = [(field.name, field.type) for field in msgspec.structs.fields(LostRevocations)]
    del fields[[name for name, _ in fields].index("denials") :]
    encoded = msgspec.msgpack.encode(LostRevocations(tokens=["k"], denials=[("k", Participant("e", "bob", "", 0.0))]))
    assert msgspec.msgpack.decode(encoded, type=msgspec.defstruct("Older", fields, array_like=True)).tokens == ["k"]
