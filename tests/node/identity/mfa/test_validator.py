"""Which logins require MFA, and how their factors are validated."""

import asyncio
from dataclasses import replace

import pytest
from support.fakes.mfa_services import FakeDuo
from support.harness.mounted import build_mount

from strongroom_node.identity.mfa.records import DuoSettings, Enforcement
from strongroom_node.identity.mfa.services.service import PUSH_APPROVAL_TIMEOUT_SECONDS, ServiceEnvironment
from strongroom_node.identity.mfa.validator import SERVICE_ATTEMPTS_MAX, MFAValidator, matches_login
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.web import WebRequestFailed

LDAP = build_mount("ldap", is_auth=True)


def build_enforcement(*methods, name="all", **targets):
    return Enforcement(id="e", name=name, mfa_method_ids=methods, **targets)


@pytest.fixture
def duo(clock):
    return FakeDuo(clock, ann="yes")


@pytest.fixture
def validator(mfa, clock, duo):
    return MFAValidator(mfa, ServiceEnvironment(now=clock, send_request=duo.request))


@pytest.fixture
async def push(mfa):
    settings = DuoSettings(secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host)
    return await mfa.put_method("", "push", settings)


@pytest.mark.parametrize(
    ("targets", "is_required"),
    [
        ({"auth_method_accessors": (LDAP.accessor,)}, True),
        ({"auth_method_types": ("ldap",)}, True),
        ({"identity_entity_ids": ("ann",)}, True),
        ({"identity_entity_ids": ("merged",)}, True),
        ({"identity_group_ids": ("group",)}, True),
        ({"auth_method_types": ("userpass",), "identity_group_ids": ("other",)}, False),
    ],
)
def test_enforcement_matches_by_mount_type_entity_or_group(targets, is_required):
    matched = matches_login(LDAP, frozenset({"ann", "merged", "group"}), build_enforcement("m", **targets))
    assert matched is is_required


async def test_passcode_is_single_use(validator, user, phone, clock):
    method, app = phone

    async def enter(passcode):
        await validator.validate([build_enforcement(method)], user, {method: (passcode,)})

    before, current = app.passcode(steps=-1), app.passcode()
    await enter(current)
    for passcode in (current, before):
        with pytest.raises(PermissionDenied, match="code already used"):
            await enter(passcode)
    clock.advance(app.period)
    await enter(app.passcode())


async def test_exactly_one_concurrent_use_of_a_passcode_succeeds(validator, user, phone):
    method, app = phone
    attempts = [validator.validate([build_enforcement(method)], user, {method: (app.passcode(),)}) for _ in range(5)]
    results = await asyncio.gather(*attempts, return_exceptions=True)
    assert results.count({method}) == 1


async def test_failed_passcodes_trigger_a_growing_backoff(validator, user, phone, clock):
    method, app = phone

    async def enter(passcode):
        await validator.validate([build_enforcement(method)], user, {"phone": (passcode,)})

    for _ in range(5):
        with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
            await enter("000000")
    with pytest.raises(PermissionDenied, match="try again in 30 seconds"):
        await enter(app.passcode())
    clock.advance(30)
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await enter("000000")
    clock.advance(30)
    with pytest.raises(PermissionDenied, match="try again in 30 seconds"):
        await enter(app.passcode())
    clock.advance(30)
    await enter(app.passcode())
    clock.advance(30)
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await enter("000000")


async def test_each_enforcement_is_satisfied_by_one_method(validator, user, phone, push, duo):
    method, app = phone
    both, other = build_enforcement(method, push, name="both"), build_enforcement(method, name="other")
    with pytest.raises(PermissionDenied, match="enforcement other"):
        await validator.validate([both, other], user, {push: ()})
    await validator.validate([both, other], user, {method: (app.passcode(),)})
    assert len(duo.requests) == 2
    with pytest.raises(PermissionDenied, match="failed to find MFA credentials"):
        await validator.validate([both], user, {})


async def test_rejected_pushes_trigger_a_backoff(validator, user, push, duo):
    duo.people["ann"] = "no"
    for _ in range(SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="did not approve"):
            await validator.validate([build_enforcement(push)], user, {push: ()})
    request_count = len(duo.requests)
    with pytest.raises(PermissionDenied, match="try again"):
        await validator.validate([build_enforcement(push)], user, {push: ()})
    assert len(duo.requests) == request_count


@pytest.mark.guarantee(label="G36")
async def test_attempt_limit_holds_on_a_node_that_has_only_the_stored_state(validator, mfa, clock, user, push, duo):
    duo.people["ann"] = "no"
    for _ in range(SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="did not approve"):
            await validator.validate([build_enforcement(push)], user, {push: ()})
    successor = MFAValidator(mfa, ServiceEnvironment(now=clock, send_request=duo.request))
    with pytest.raises(PermissionDenied, match="try again"):
        await successor.validate([build_enforcement(push)], user, {push: ()})


async def test_service_outage_does_not_count_as_a_failed_attempt(validator, user, push, duo):
    duo.is_away = True
    for _ in range(2 * SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="MFA service failed: cannot connect"):
            await validator.validate([build_enforcement(push)], user, {push: ()})
    duo.is_away = False
    await validator.validate([build_enforcement(push)], user, {push: ()})


async def test_username_format_determines_the_username_sent_to_duo(validator, mfa, user, duo):
    for template, username in (("{{identity.entity.name}}@x", "ann@x"), ("{{identity.entity.metadata.none}}", "")):
        settings = DuoSettings(
            secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host, username_format=template
        )
        method = await mfa.put_method("", "", settings)
        duo.people = {username: "yes"}
        if username:
            await validator.validate([build_enforcement(method)], user, {method: ()})
        else:
            with pytest.raises(PermissionDenied, match="no value"):
                await validator.validate([build_enforcement(method)], user, {method: ()})


async def test_failed_attempt_does_not_make_a_used_passcode_valid_again(validator, user, phone):
    method, app = phone
    enforcements = [build_enforcement(method)]
    await validator.validate(enforcements, user, {method: (app.passcode(),)})
    with pytest.raises(PermissionDenied, match="not supplied or incorrect"):
        await validator.validate(enforcements, user, {method: ("000000",)})
    with pytest.raises(PermissionDenied, match="code already used"):
        await validator.validate(enforcements, user, {method: (app.passcode(),)})


async def test_entity_without_a_secret_cannot_use_the_passcode_of_another(validator, user, phone):
    method, app = phone
    other = replace(user, identity=IdentityContext(id="22222222-2222-4222-8222-222222222222", name="ann"))
    with pytest.raises(PermissionDenied, match="not present in entity"):
        await validator.validate([build_enforcement(method)], other, {method: (app.passcode(),)})


async def test_enforcement_whose_method_is_missing_is_not_satisfied_by_another_method(validator, user, phone):
    method, app = phone
    missing = "33333333-3333-4333-8333-333333333333"
    with pytest.raises(PermissionDenied, match="failed to find MFA credentials"):
        await validator.validate([build_enforcement(missing)], user, {missing: (), method: (app.passcode(),)})


async def test_validated_method_does_not_satisfy_a_later_enforcement_that_omits_it(validator, user, phone, push):
    method, app = phone
    enforcements = [build_enforcement(method, name="first"), build_enforcement(push, name="second")]
    with pytest.raises(PermissionDenied, match="enforcement second"):
        await validator.validate(enforcements, user, {method: (app.passcode(),)})


async def test_push_that_times_out_counts_as_a_failed_attempt(mfa, user, push, clock):
    async def time_out(*_args, **_kwargs):
        clock.advance(PUSH_APPROVAL_TIMEOUT_SECONDS)
        raise WebRequestFailed("timed out")

    validator = MFAValidator(mfa, ServiceEnvironment(now=clock, send_request=time_out))
    start = clock()
    for _ in range(SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="timed out"):
            await validator.validate([build_enforcement(push)], user, {push: ()})
        clock.now = start  # keep the attempts within the backoff
    with pytest.raises(PermissionDenied, match="try again"):
        await validator.validate([build_enforcement(push)], user, {push: ()})
