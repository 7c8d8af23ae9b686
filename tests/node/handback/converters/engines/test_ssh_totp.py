"""SSH and TOTP mounts in a handback."""

import json

from support.handback.result import hand_back_node


async def test_ssh_roles_do_not_gain_hosts_or_another_issuer_in_vault(node, tmp_path):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/config/ca", key_type="ed25519")
    await node.request("update", "ssh/issuers/import/second", generate_signing_key=True, key_type="ed25519")
    signing = {"key_type": "ca", "allow_user_certificates": True}
    await node.request("update", "ssh/roles/second", issuer_ref="second", **signing)
    await node.request("update", "ssh/roles/own", allowed_users_template=True, **signing)
    otp = {"key_type": "otp", "default_user": "ann"}
    await node.request("update", "ssh/roles/any", **otp)
    await node.request("update", "ssh/roles/most", exclude_cidr_list="10.0.0.0/8", **otp)
    await node.request("update", "ssh/config/zeroaddress", roles="any,most")
    await node.request("update", "ssh/creds/any", ip="10.0.0.1")
    returned = await hand_back_node(node, tmp_path)
    records = returned.list_records("ssh/")
    assert json.loads(records["config/zeroaddress"]) == {"roles": ["any"]}
    assert "exclude_cidr_list" in returned.changed["ssh/config/zeroaddress"]
    assert "issuer_ref" in returned.omitted["ssh/roles/second"]
    assert "roles/second" not in records
    assert "allowed_users_template" in returned.omitted["ssh/roles/own/templates"]
    assert "stop working" in returned.changed["ssh/creds/"]
    assert len(returned.omitted) == 3


async def test_totp_code_that_can_be_replayed_is_reported(node, tmp_path):
    await node.request("update", "sys/mounts/totp", type="totp")
    for name in ("used", "unused"):
        await node.request("update", f"totp/keys/{name}", key="GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", period=1 << 30)
    code = (await node.request("read", "totp/code/used")).data["code"]
    await node.request("update", "totp/code/used", code=code)
    returned = await hand_back_node(node, tmp_path)
    assert [path for path in returned.changed if path.startswith("totp/")] == ["totp/keys/used"]
    assert json.loads(returned.list_records("totp/")["key/used"])["key"] == "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
