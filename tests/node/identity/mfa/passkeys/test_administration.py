"""WebAuthn methods, and what happens to passkeys when their entity or method is merged or deleted."""

import pytest
from support.harness.usage import rule
from support.samples.passkeys import METHODS, ORIGIN, RP_ID
from support.samples.rules import allow, deny

from strongroom_node.identity.mfa.passkeys.store import EntityPasskeys, Proof
from strongroom_node.sdk.errors import BadRequest, PermissionDenied


async def test_method_normalizes_its_origins_and_never_returns_its_key(node, party):
    await party.write_method(allowed_origins=f"HTTPS://{RP_ID}:443/,https://a.{RP_ID}:8200,https://{RP_ID}")
    assert (await node.request("read", f"{METHODS}/{party.method_id}")).data == {
        "id": party.method_id,
        "name": "passkey",
        "type": "webauthn",
        "namespace_id": "root",
        "namespace_path": "",
        "rp_id": RP_ID,
        "rp_name": RP_ID,
        "allowed_origins": [f"https://{RP_ID}", f"https://a.{RP_ID}:8200"],
        "enrollment_method_ids": [],
    }
    assert await party.write_method("local", rp_id="localhost", allowed_origins="http://localhost:8200")


async def test_invalid_method_is_rejected(party):
    for fields, message in (
        ({"rp_id": ""}, "rp_id must be a domain name"),
        ({"rp_id": "127.0.0.1"}, "rp_id must be a domain name"),
        ({"rp_id": ORIGIN}, "rp_id must be a domain name"),
        ({"rp_id": "example.test"}, "rp_id cannot be changed"),
        ({"allowed_origins": []}, "at least one origin"),
        ({"allowed_origins": [f"https://*.{RP_ID}"]}, "not of the form"),
        ({"allowed_origins": [f"{ORIGIN}/ui"]}, "not of the form"),
        ({"allowed_origins": [f"https://{RP_ID}:65536"]}, "not of the form"),
        ({"allowed_origins": [f"http://{RP_ID}"]}, "must use https"),
        ({"allowed_origins": [f"https://x{RP_ID}"]}, "neither rp_id nor below it"),
        ({"enrollment_method_ids": ["x"]}, "not the ID of another MFA method"),
        ({"enrollment_method_ids": [party.method_id]}, "not the ID of another MFA method"),
    ):
        with pytest.raises(BadRequest, match=message):
            await party.write_method(**fields)


async def test_paths_of_one_method_type_reject_a_method_of_another(party, ann):
    totp_id = (await party.root("identity/mfa/method/totp", issuer="x"))["method_id"]
    with pytest.raises(BadRequest, match="of type webauthn"):
        await ann.administer("admin-destroy", method_id=totp_id)
    for method_id in (totp_id, "unknown"):
        assert "of type webauthn" in str(await party.node.expect_error("list", f"{METHODS}/{method_id}/entities"))
    with pytest.raises(BadRequest, match="not of type webauthn"):
        await ann.challenge("create", method_id=totp_id)
    with pytest.raises(BadRequest, match="not of type TOTP"):
        await party.root("identity/mfa/method/totp/admin-destroy", method_id=party.method_id, entity_id=ann.entity_id)


async def test_denial_of_totp_administration_also_applies_to_passkeys(node, party, ann):
    await node.policy("broad", rule("identity/mfa/*", "update"))
    await node.policy("limits", rule("identity/mfa/method/totp/admin-*", "deny"))
    fields = {"method_id": party.method_id, "entity_id": ann.entity_id}
    for action in ("admin-invite", "admin-revoke-invitation", "admin-destroy"):
        for token in (ann.token, await node.token("broad", "limits")):
            assert isinstance(await node.expect_error("update", f"{METHODS}/{action}", token, fields), PermissionDenied)
        await node.request("update", f"{METHODS}/{action}", await node.token("broad"), fields)


@pytest.mark.parametrize("deleted", ["entity", "method"])
async def test_deletion_leaves_no_passkey_invitation_or_challenge(node, party, ann, deleted):
    await ann.invite()
    paths = {"entity": f"identity/entity/id/{ann.entity_id}", "method": f"{METHODS}/{party.method_id}"}
    await node.request("delete", paths[deleted])
    assert [key for key in node.core.components.identity.mfa.view.walk() if ann.entity_id in key] == []


async def merge(party, source, **fields):
    target_id = (await party.root("identity/entity"))["id"]
    await party.root("identity/entity/merge", from_entity_ids=[source.entity_id], to_entity_id=target_id, **fields)
    return target_id


async def test_merge_moves_passkeys_and_drops_the_invitation(party, ann):
    await ann.invite()
    ann.entity_id = await merge(party, ann)
    await party.enforce()
    assert (await ann.log_in()).entity_id == ann.entity_id
    assert (await ann.read_as_administrator())["invitation_expire_time"] is None
    await ann.call("rename", passkey_id=ann.passkey_id, name="with the old token")


async def test_merge_of_two_entities_with_passkeys_needs_force_and_keeps_the_targets(party, ann, bob):
    await bob.enroll_by_invitation(name="target's")
    aliases = (await party.node.request("read", f"identity/entity/id/{bob.entity_id}")).data["aliases"]
    await party.node.request("delete", f"identity/entity-alias/id/{aliases[0]['id']}")
    fields = {"from_entity_ids": [ann.entity_id], "to_entity_id": bob.entity_id}
    with pytest.raises(BadRequest, match="both entities have a secret"):
        await party.root("identity/entity/merge", **fields)
    await party.root("identity/entity/merge", force=True, **fields)
    assert await bob.list_names() == ["target's"]


async def test_method_that_is_deleted_during_a_request_gets_no_passkey_or_invitation(node, party, bob):
    mfa = node.core.components.identity.mfa
    passkeys = EntityPasskeys(mfa, mfa.get_method(party.method_id), bob.entity_id)
    await node.request("delete", f"{METHODS}/{party.method_id}")
    with pytest.raises(BadRequest, match="has been deleted"):
        await passkeys.invite(node.time + 60)
    with pytest.raises(BadRequest, match="has been deleted"):
        await passkeys.enroll("", "laptop", "", Proof(has_other_factor=True))


@pytest.mark.parametrize("method_type", ["totp", "webauthn"])
async def test_deny_on_admin_destroy_covers_the_invitation_of_an_enrolled_entity(node, party, ann, bob, method_type):
    prefix = "identity/mfa/method/"
    await node.policy("desk", allow(f"{prefix}*", "update") + deny(f"{prefix}{method_type}/admin-destroy"))
    token = await node.token("desk")

    async def invite(person, method_id=party.method_id):
        await node.request("update", f"{METHODS}/admin-invite", token, method_id=method_id, entity_id=person.entity_id)

    await invite(bob)
    totp_id = (await party.root(f"{prefix}totp", issuer="i", qr_size=0))["method_id"]
    await party.root(f"{prefix}totp/admin-generate", method_id=totp_id, entity_id=bob.entity_id)
    for arguments in ((ann,), (ann, await party.write_method("second")), (bob,)):
        with pytest.raises(PermissionDenied):
            await invite(*arguments)
    for pattern in (f"{prefix}*", f"{METHODS}/*", f"{METHODS}/admin-invite"):
        await node.policy("desk", allow(pattern, "update"))
        await invite(ann)


async def test_invitation_from_before_the_first_passkey_cannot_remove_it(party, ann):
    second_id = await party.write_method("second", enrollment_method_ids=[party.method_id])
    invitation = await ann.invite(method_id=second_id)
    passkey_id = await ann.enroll(method_id="second", mfa_payload={"passkey": [await ann.sign("enroll")]})
    with pytest.raises(PermissionDenied, match="the invitation is wrong"):
        await ann.call("remove", method_id="second", passkey_id=passkey_id, invitation=invitation)


async def test_invitation_fails_if_an_enrollment_was_in_flight_during_its_authorization(ann, monkeypatch):
    monkeypatch.setattr(EntityPasskeys, "is_entity_enrolled", lambda _passkeys: False)
    with pytest.raises(BadRequest, match="has just enrolled"):
        await ann.invite()


async def test_constraints_on_admin_destroy_restrict_the_entity_of_an_invitation_but_not_its_ttl(node, party, ann, bob):
    async def invite_ann(allowed_person):
        constraint = f'allowed_parameters = {{ method_id = [], entity_id = ["{allowed_person.entity_id}"] }}'
        rules = allow(f"{METHODS}/*", "update") + allow(f"{METHODS}/admin-destroy", "update", extra=constraint)
        await node.policy("desk", rules)
        fields = {"method_id": party.method_id, "entity_id": ann.entity_id, "ttl": "1h"}
        await node.request("update", f"{METHODS}/admin-invite", await node.token("desk"), **fields)

    await invite_ann(ann)
    with pytest.raises(PermissionDenied):
        await invite_ann(bob)
