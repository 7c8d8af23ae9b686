"""A login with a passkey needs a fresh, verified assertion from an allowed origin, made for that login."""

import asyncio
import json

import pytest
from support.fakes.passkey import USER_PRESENT, USER_VERIFIED, SoftwarePasskey, decode, encode
from support.harness.audit import run_audited_node, wait_for_entries
from support.samples.passkeys import ORIGIN, RP_ID, RelyingParty

from strongroom_node.identity.mfa.passkeys import challenges
from strongroom_node.identity.mfa.passkeys.challenges import CHALLENGE_TTL_SECONDS
from strongroom_node.sdk.errors import BadRequest, PermissionDenied


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_person_who_cannot_log_in_yet_enrolls_with_password_and_invitation(node, prefix):
    await node.request("update", "sys/namespaces/team")
    party = await RelyingParty(node, prefix).set_up()
    bob = await party.add_person("bob")
    await party.enforce()
    requirement = (await bob.send_password()).mfa_requirement
    method = {"type": "webauthn", "id": party.method_id, "name": "passkey", "uses_passcode": False}
    assert requirement["mfa_constraints"] == {"all": {"any": [method]}}
    login_id = requirement["mfa_request_id"]
    with pytest.raises(BadRequest, match="no passkey is enrolled"):
        await bob.challenge("login", mfa_request_id=login_id)
    await bob.enroll_by_invitation(mfa_request_id=login_id)
    options = await bob.challenge("login", mfa_request_id=login_id)
    assert (options["rpId"], options["userVerification"]) == (RP_ID, "required")
    assert [decode(allowed["id"]) for allowed in options["allowCredentials"]] == [bob.passkey.credential_id]
    assert (await bob.validate(login_id, bob.passkey.get(options))).entity_id == bob.entity_id
    assert (await bob.read_as_administrator())["passkeys"][0]["last_used_time"] is not None


@pytest.mark.guarantee(label="G37")
async def test_assertion_that_breaks_a_rule_of_webauthn_is_rejected(party, ann):
    await party.enforce()
    for changes, message in (
        ({"origin": f"https://{RP_ID}"}, "Unexpected client data origin"),
        ({"origin": f"https://x.{RP_ID}:8200"}, "Unexpected client data origin"),
        ({"origin": f"http://{RP_ID}:8200"}, "Unexpected client data origin"),
        ({"origin": ORIGIN[:-1]}, "Unexpected client data origin"),
        ({"origin": "\x1b[2J" * 200}, r'origin "\?\[2J.{,300}\n'),
        ({"rp_id": "example.test"}, "Unexpected RP ID"),
        ({"flags": USER_PRESENT}, "verification is required"),
        ({"flags": USER_VERIFIED}, "not present"),
        ({"crossOrigin": True}, "frame of another origin"),
        ({"type": "webauthn.create"}, "Unexpected client data type"),
        ({"challenge": ""}, "not issued to this caller"),
        ({"challenge": encode(bytes(56))}, "not issued to this caller"),
    ):
        with pytest.raises(PermissionDenied, match=message):
            await ann.log_in(**changes)
    assert (await ann.log_in()).client_token


async def test_passkey_of_another_person_is_rejected(party, ann, bob):
    await bob.enroll_by_invitation()
    await party.enforce()
    with pytest.raises(PermissionDenied, match="not enrolled for this entity"):
        await ann.log_in(bob.passkey)
    bob.passkey.credential_id = ann.passkey.credential_id
    with pytest.raises(PermissionDenied, match="not enrolled for this entity"):
        await ann.log_in(bob.passkey)
    bob.passkey.user_handle = ""
    bob.passkey.sign_count = 100
    with pytest.raises(PermissionDenied, match="Could not verify authentication signature"):
        await ann.log_in(bob.passkey)
    ann.passkey.user_handle = ""  # a security key omits it for a credential that is not discoverable
    assert (await ann.log_in()).client_token


async def test_assertion_for_another_login_purpose_or_method_is_rejected(party, ann):
    await party.enforce()
    login_id = await ann.start_login()
    foreign_id = await party.write_method("other")
    invitation = (await ann.administer("admin-invite", method_id=foreign_id))["invitation"]
    await ann.enroll(SoftwarePasskey(ORIGIN), method_id="other", invitation=invitation)
    foreign_options = await ann.challenge("login", mfa_request_id=login_id, method_id="other")
    for assertion in (
        ann.passkey.get(foreign_options),
        await ann.sign("login", mfa_request_id=await ann.start_login()),
        await ann.sign("enroll", mfa_request_id=login_id),
        await ann.sign("request", operation="update", path="sys/mfa/validate"),
    ):
        with pytest.raises(PermissionDenied, match="not issued to this caller for this login"):
            await ann.validate(login_id, assertion)
    assertion = await ann.sign("login", mfa_request_id=login_id)
    await party.write_method(rp_name="Renamed")
    assert (await ann.validate(login_id, assertion)).client_token


async def test_single_phase_login_cannot_use_a_passkey(party, ann):
    await party.enforce()
    assertion = await ann.sign("login", mfa_request_id=await ann.start_login())
    for header in ("passkey", f"passkey:{assertion}"):
        with pytest.raises(PermissionDenied):
            await ann.send_password(headers={"X-Vault-MFA": header})


async def test_challenge_is_accepted_once_even_if_the_login_stays_pending(party, bob):
    bob.passkey = SoftwarePasskey(ORIGIN, is_synced=True)
    await bob.enroll_by_invitation()
    await party.enforce()
    await party.enforce((await party.root("identity/mfa/method/totp", issuer="x"))["method_id"], name="second")
    login_id = await bob.start_login()
    assertion = await bob.sign("login", mfa_request_id=login_id)
    errors = await asyncio.gather(*(bob.validate(login_id, assertion) for _ in range(3)), return_exceptions=True)
    assert sorted("already been used" in str(error) for error in errors) == [False, True, True]


async def test_signature_counter_must_increase_unless_it_is_always_zero(party, ann, bob):
    bob.passkey = SoftwarePasskey(ORIGIN, is_synced=True)
    await bob.enroll_by_invitation()
    await party.enforce()
    for person in (ann, bob, ann, bob):
        assert (await person.log_in()).client_token
    assert (await bob.read_as_administrator())["passkeys"][0]["synced"]
    ann.passkey.sign_count -= 1
    with pytest.raises(PermissionDenied, match="sign count of 2 was not greater"):
        await ann.log_in()


async def test_malformed_and_oversized_assertions_are_rejected(party, ann):
    await party.enforce()
    login_id = await ann.start_login()
    valid = json.loads(decode(await ann.sign("login", mfa_request_id=login_id)))
    texts = ["[]", "{}", "null", "[" * 5000, json.dumps({**valid, "rawId": 1}), json.dumps({**valid, "response": {}})]
    for name in valid["response"]:
        for value in (7, "A", encode(b"\xff"), encode(b"[" * 5000), encode(b'{"type":1,"origin":1,"challenge":[]}')):
            if (name, value) != ("userHandle", 7):  # the library ignores a handle that is no string
                texts.append(json.dumps({**valid, "response": {**valid["response"], name: value}}))
    for assertion in ("!", "é", encode(b"\xff"), *(encode(text.encode()) for text in texts)):
        with pytest.raises(PermissionDenied, match=r"(malformed|invalid) assertion|not enrolled"):
            await ann.validate(login_id, assertion)
    with pytest.raises(PermissionDenied, match="exceeds 16384 characters"):
        await ann.validate(login_id, "A" * 16388)
    with pytest.raises(PermissionDenied, match="needs an assertion"):
        await ann.validate(login_id, "")


async def test_challenges_store_nothing_and_need_a_token_or_a_pending_login(node, party, ann):
    await party.enforce()
    login_id = await ann.start_login()
    view = node.core.components.identity.mfa.view
    stored = {key: view.get(key) for key in view.walk()}
    options = [await ann.challenge("login", mfa_request_id=login_id) for _ in range(3)]
    assert len({each["challenge"] for each in options}) == 3
    assert {key: view.get(key) for key in view.walk()} == stored
    for action in ("challenge", "enroll"):
        error = await node.expect_error("update", f"sys/mfa/webauthn/{action}", "", method_id="passkey")
        assert isinstance(error, PermissionDenied)
    for fields, message in (
        ({"mfa_request_id": party.method_id}, "invalid request ID"),
        ({}, "missing mfa_request_id"),
        ({"purpose": "x"}, "purpose must be one of login, "),
        ({"purpose": "request", "operation": "x"}, "operation must be one of read, "),
        ({"purpose": "request", "operation": "read"}, "missing path"),
        ({"purpose": "create", "method_id": "x"}, 'no MFA method has the ID or name "x"'),
        ({"purpose": "remove", "mfa_request_id": login_id}, "needs a token"),
    ):
        with pytest.raises(BadRequest, match=message):
            await ann.call("challenge", **fields)
    fields = {"purpose": "remove", "mfa_request_id": login_id, "method_id": "passkey", "passkey_id": "x"}
    assert "needs a token" in str(await node.expect_error("update", "sys/mfa/webauthn/challenge", ann.token, fields))


async def test_used_challenges_are_bounded_and_dropped_after_they_expire(node, party, ann, monkeypatch):
    monkeypatch.setattr(challenges, "USED_CHALLENGES_MAX", 2)
    await party.enforce()
    await ann.log_in()  # the enrollment has used the first
    node.time += 2 * CHALLENGE_TTL_SECONDS - 1
    with pytest.raises(PermissionDenied, match="too many passkey verifications"):
        await ann.log_in()
    node.time += 1
    assert (await ann.log_in()).client_token


async def test_audit_log_names_the_enrolled_entity_without_the_invitation_or_assertion(tmp_path):
    async with run_audited_node(tmp_path) as node:
        party = await RelyingParty(node).set_up()
        bob = await party.add_person("bob")
        await party.enforce()
        login_id = await bob.start_login()
        invitation = await bob.invite()
        await bob.enroll(invitation=invitation, mfa_request_id=login_id)
        assertion = await bob.sign("login", mfa_request_id=login_id)
        await bob.validate(login_id, assertion)
        await wait_for_entries(node, tmp_path)
    text = (tmp_path / "audit.log").read_text()
    assert invitation not in text
    assert assertion not in text
    entries = [entry for entry in map(json.loads, text.splitlines()) if entry["type"] == "response"]
    by_path = {entry["request"]["path"]: entry for entry in entries}
    invited = by_path["identity/mfa/method/webauthn/admin-invite"]["request"]["data"]["entity_id"]
    assert by_path["sys/mfa/webauthn/enroll"]["response"]["data"]["entity_id"] == invited
