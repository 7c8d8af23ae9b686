"""Every report that prints a caller names the person behind a single sign-on role."""

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.kv_tools import build_policy

from strongroom_node.cli.commands.approval import _format_requester
from strongroom_node.cli.commands.offboard import _list_steps
from strongroom_node.cli.commands.usage_reports import format_owner_name
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.records import Alias, Entity

EMAIL = "ann@example.com"
GATED = """path "secret/data/gated" {
  capabilities = ["read"]
  control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } }
}"""


async def sign_on(node, user_claim):
    key = ECKey.generate_key("P-256")
    await node.policy(
        "app", build_policy({"auth/token/create": "update", "secret/data/db": "create read update"}) + GATED
    )
    await node.request("update", "sys/auth/sso", type="jwt")
    await node.request("update", "auth/sso/config", jwt_validation_pubkeys=[key.as_pem(private=False).decode()])
    role = {"role_type": "jwt", "bound_subject": "00u1", "claim_mappings": {"email": "email"}, "policies": ["app"]}
    await node.request("update", "auth/sso/role/developers", user_claim=user_claim, **role)
    token = jwt.encode({"alg": "ES256"}, {"sub": "00u1", "email": EMAIL, "exp": int(node.time) + 60}, key)
    return (await node.request("update", "auth/sso/login", "", role="developers", jwt=token)).auth


@pytest.mark.parametrize("user_claim", ["email", "sub"])
async def test_reports_name_the_person_behind_a_role_and_behind_a_child_token(tmp_path, user_claim):
    async with run_audited_node(tmp_path) as node:

        async def fetch(operation, route, **fields):
            return (await node.request(operation, f"sys/{route}", **fields)).data

        auth = await sign_on(node, user_claim)
        child = (await node.request("update", "auth/token/create", auth.client_token)).auth
        for token in (auth.client_token, child.client_token):
            node.time += 1
            await node.request("update", "secret/data/db", token, data={"k": "v"})
            await node.request("read", "secret/data/db", token)
        await wait_for_entries(node, tmp_path)
        audited = {"operation": "update", "path": "secret/data/db", "policies": ["app"], "entity_id": auth.entity_id}
        trial = await fetch("update", "policies/try", proposed_policies={"app": ""}, requests=[audited])
        owners = {
            "lease owners": (await fetch("list", "leases/owners"))["key_info"].values(),
            "usage callers": (await fetch("read", "usage/callers"))["callers"],
            "policy who": (await fetch("update", "who", path="secret/data/db"))["callers"],
            "policy try -audit": [change["caller"] for change in trial["changes"]],
        }
        names = {tool: [format_owner_name(row) for row in rows if row["entity_id"]] for tool, rows in owners.items()}
        names["audit find"] = [
            row["caller"] for row in (await fetch("update", "audit-find", path="secret/db"))["entries"]
        ]
        pending = (await node.request("read", "secret/data/gated", child.client_token)).wrap_info
        names["approval"] = [
            _format_requester(await fetch("update", "control-group/request", accessor=pending.accessor))
        ]
        names["offboard"] = _list_steps(await fetch("read", f"offboard/{auth.entity_id}", report=False))[:1]
        await node.request("delete", f"identity/entity/id/{auth.entity_id}")
        names["deleted entity"] = [(await fetch("update", "audit-find", path="secret/db"))["entries"][-1]["caller"]]
    assert {tool: rows for tool, rows in names.items() if {EMAIL in name for name in rows} != {True}} == {}


@pytest.mark.parametrize(
    ("name", "mount_type", "expected"),
    [("entity_0123abcd", "approle", ""), ("entity_0123abcd.root", "ldap", "login"), ("entity_x", "ldap", "entity_x")],
)
def test_only_a_generated_name_is_replaced_and_never_by_a_role_id(name, mount_type, expected):
    alias = Alias(id="a", owner="e", name="login", mount_accessor="m", mount_type=mount_type)
    assert find_display_name(Entity(id="e", name=name, aliases=(alias,))) == expected
