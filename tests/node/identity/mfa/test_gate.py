"""Who needs a second factor, and what counts as one."""

import asyncio

import pytest
from support.fakes.mfa_services import FakeDuo
from support.harness.mounted import a_mount

from strongroom_node.identity.mfa.gate import SERVICE_ATTEMPTS_MAX, MFAValidator, match_enforcements
from strongroom_node.identity.mfa.records import DuoSettings, Enforcement
from strongroom_node.identity.mfa.services.service import ServiceEnvironment
from strongroom_node.sdk.errors import PermissionDenied

LDAP = a_mount("ldap", is_auth=True)


def enforcing(*methods, name="all", **whom):
    return Enforcement(id="e", name=name, mfa_method_ids=methods, **whom)


@pytest.fixture
def duo(clock):
    return FakeDuo(clock, ann="yes")


@pytest.fixture
def gate(mfa, clock, duo):
    return MFAValidator(mfa, ServiceEnvironment(now=clock, ask=duo.request))


@pytest.fixture
async def push(mfa):
    settings = DuoSettings(secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host)
    return await mfa.put_method("", "push", settings)


@pytest.mark.parametrize(
    ("whom", "is_demanded"),
    [
        ({"auth_method_accessors": (LDAP.accessor,)}, True),
        ({"auth_method_types": ("ldap",)}, True),
        ({"identity_entity_ids": ("ann",)}, True),
        ({"identity_entity_ids": ("merged",)}, True),
        ({"identity_group_ids": ("group",)}, True),
        ({"auth_method_types": ("userpass",), "identity_group_ids": ("other",)}, False),
    ],
)
def test_whose_logins(whom, is_demanded):
    found = match_enforcements([enforcing("m", **whom)], LDAP, ("ann", "merged", "group"))
    assert bool(found) is is_demanded


async def test_a_passcode_is_good_once(gate, person, phone, clock):
    method, app = phone

    async def enter(passcode):
        await gate.validate([enforcing(method)], person, {method: (passcode,)})

    before, present = app.passcode(steps=-1), app.passcode()
    await enter(present)
    for passcode in (present, before):
        with pytest.raises(PermissionDenied, match="code already used"):
            await enter(passcode)
    clock.advance(app.period)
    await enter(app.passcode())


async def test_of_many_at_once_one_gets_through(gate, person, phone):
    method, app = phone
    tries = [gate.validate([enforcing(method)], person, {method: (app.passcode(),)}) for _ in range(5)]
    results = await asyncio.gather(*tries, return_exceptions=True)
    assert results.count(None) == 1


async def test_guessing_is_slowed_down(gate, person, phone, clock):
    method, app = phone

    async def enter(passcode):
        await gate.validate([enforcing(method)], person, {"phone": (passcode,)})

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


async def test_each_enforcement_is_satisfied_by_one_method(gate, person, phone, push, duo):
    method, app = phone
    both, other = enforcing(method, push, name="both"), enforcing(method, name="other")
    with pytest.raises(PermissionDenied, match="enforcement other"):
        await gate.validate([both, other], person, {push: ()})
    await gate.validate([both, other], person, {method: (app.passcode(),)})
    assert len(duo.asked) == 2
    with pytest.raises(PermissionDenied, match="failed to find MFA credentials"):
        await gate.validate([both], person, {})


async def test_a_device_is_not_asked_over_and_over(gate, person, push, duo):
    duo.people["ann"] = "no"
    for _ in range(SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="not confirmed"):
            await gate.validate([enforcing(push)], person, {push: ()})
    asked = len(duo.asked)
    with pytest.raises(PermissionDenied, match="try again"):
        await gate.validate([enforcing(push)], person, {push: ()})
    assert len(duo.asked) == asked


async def test_a_service_that_is_away_is_nobodys_fault(gate, person, push, duo):
    duo.is_away = True
    for _ in range(2 * SERVICE_ATTEMPTS_MAX):
        with pytest.raises(PermissionDenied, match="MFA service failed: cannot connect"):
            await gate.validate([enforcing(push)], person, {push: ()})
    duo.is_away = False
    await gate.validate([enforcing(push)], person, {push: ()})


async def test_names_at_the_service(gate, mfa, person, duo):
    for template, who in (("{{identity.entity.name}}@x", "ann@x"), ("{{identity.entity.metadata.none}}", "")):
        settings = DuoSettings(
            secret_key=FakeDuo.skey, integration_key=FakeDuo.ikey, api_hostname=FakeDuo.host, username_format=template
        )
        method = await mfa.put_method("", "", settings)
        duo.people = {who: "yes"}
        if who:
            await gate.validate([enforcing(method)], person, {method: ()})
        else:
            with pytest.raises(PermissionDenied, match="no value"):
                await gate.validate([enforcing(method)], person, {method: ()})
