import asyncio
import re

import pytest
from support.harness.clocks import FakeClock
from support.harness.faults.pauses import BLOCKING_CALLS_MAX, counted_calls

from strongroom_cluster.store import open_store
from strongroom_node.policy.parse import PolicyInvalid
from strongroom_node.policy.store import PolicyNotCompiled, PolicyStore
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_storage.codec import pack

READ_A = 'path "a" { capabilities = ["read"] }'
OWN = 'path "own/{{identity.entity.name}}" { capabilities = ["read"] }'


@pytest.fixture
def clock():
    return FakeClock(1000.0)


@pytest.fixture
async def barrier():
    store = open_store(None, on_failure=lambda error: None)
    await store.start()
    await store.barrier.keyring.initialize(b"k" * 32)
    store.barrier.unseal(b"k" * 32)
    yield store.barrier
    await store.close()


@pytest.fixture
def policies(barrier, clock):
    return PolicyStore(barrier, clock)


async def test_policy_can_be_written_read_listed_and_deleted(policies):
    await policies.ensure_defaults()
    await policies.write("SpUpper", READ_A)
    assert policies.read("SPUPPER").text == READ_A
    assert policies.read("spupper").name == "spupper"
    assert await policies.list_names() == ["default", "spupper", "root"]
    assert policies.exists("spupper")
    await policies.delete("SPupper")
    await policies.delete("spupper")
    assert policies.read("spupper") is None
    assert await policies.list_names() == ["default", "root"]


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("p", "", "'policy' parameter not supplied or empty"),
        (
            "p",
            "just words",
            "failed to parse policy: At 1:12: key 'just words' expected start of object ('{') or assignment ('=')",
        ),
        ("root", READ_A, 'cannot update "root" policy'),
        ("Response-Wrapping", READ_A, 'cannot update "response-wrapping" policy'),
        ("", READ_A, "policy name missing"),
    ],
)
async def test_invalid_policy_write_is_rejected(policies, name, text, reason):
    with pytest.raises(BadRequest) as caught:
        await policies.write(name, text)
    assert caught.value.messages == (reason,)


@pytest.mark.parametrize(
    ("name", "reason"), [("root", 'cannot delete "root" policy'), ("Default", "cannot delete default policy")]
)
async def test_root_and_default_policies_cannot_be_deleted(policies, name, reason):
    with pytest.raises(BadRequest) as caught:
        await policies.delete(name)
    assert caught.value.messages == (reason,)


async def test_built_in_policies_exist_and_default_can_be_changed(policies):
    assert policies.read("root").text == ""
    assert "cubbyhole/*" in policies.read("default").text
    assert policies.get_acl(("root",)).is_root
    assert policies.get_acl(("response-wrapping",)).capabilities("sys/wrapping/unwrap") == ["update"]
    await policies.write("default", READ_A)
    await policies.ensure_defaults()
    assert policies.get_acl(("default",)).capabilities("cubbyhole/x") == ["deny"]


async def test_policy_changes_take_effect_immediately(policies):
    assert policies.get_acl(("p",)).capabilities("a") == ["deny"]
    await policies.write("p", READ_A)
    first = policies.get_acl(("p",))
    assert first.capabilities("a") == ["read"]
    await policies.write("other", READ_A)
    assert policies.get_acl(("p",)) is first
    await policies.write("p", 'path "a" { capabilities = ["list"] }')
    assert policies.get_acl(("p",)).capabilities("a") == ["list"]
    await policies.delete("p")
    assert policies.get_acl(("p",)).capabilities("a") == ["deny"]


async def test_templated_policy_is_rendered_for_each_entity_and_follows_a_rename(policies):
    await policies.write("own", OWN)
    ann, bob = IdentityContext("e1", "ann"), IdentityContext("e2", "bob")
    assert policies.get_acl(("own",), ann).capabilities("own/ann") == ["read"]
    assert policies.get_acl(("own",), bob).capabilities("own/ann") == ["deny"]
    assert policies.get_acl(("own",), None).capabilities("own/ann") == ["deny"]
    cached = policies.get_acl(("own",), ann)
    assert policies.get_acl(("own",), IdentityContext("e1", "ann")) is cached
    renamed = IdentityContext("e1", "anna")
    assert policies.get_acl(("own",), renamed).capabilities("own/ann") == ["deny"]
    assert policies.get_acl(("own",), renamed).capabilities("own/anna") == ["read"]


async def test_without_templates_callers_share_one_acl(policies):
    await policies.write("p", READ_A)
    assert policies.get_acl(("p",), IdentityContext("e1", "ann")) is policies.get_acl(("p",))


async def test_rule_stops_granting_at_its_expiration(policies, clock):
    await policies.write("p", 'path "a" { capabilities = ["read"] expiration = 2000 }')
    assert policies.get_acl(("p",)).capabilities("a") == ["read"]
    clock.now = 2000.0
    assert policies.get_acl(("p",)).capabilities("a") == ["deny"]


async def test_templated_rule_stops_granting_at_its_expiration(policies, clock):
    await policies.write("own", 'path "own/{{identity.entity.name}}" { capabilities = ["read"] expiration = 2000 }')
    ann = IdentityContext("e1", "ann")
    clock.now = 1999.0
    assert policies.get_acl(("own",), ann).capabilities("own/ann") == ["read"]
    clock.now = 2000.0
    assert policies.get_acl(("own",), ann).capabilities("own/ann") == ["deny"]


async def test_invalid_policy_name_grants_nothing(policies):
    assert policies.get_acl(("..", "a/", "x" * 600, "")).capabilities("a") == ["deny"]


async def test_unparsable_stored_policy_fails_acl_compilation(policies, barrier):
    view = barrier.view("sys/policy/acl/")
    with view.transaction() as tx:
        tx.put("bad", pack({"name": "bad", "text": "just words"}))
    await tx.commit()
    with pytest.raises(PolicyInvalid):
        policies.get_acl(("bad", "default"))


@pytest.mark.integration
async def test_large_policy_is_compiled_off_the_event_loop(policies, barrier):
    text = "".join(f'path "secret/data/{n}/*" {{ capabilities = ["read"] }}\n' for n in range(15_000))
    with counted_calls() as calls:
        await policies.write("long", text)
        for reader in (policies, PolicyStore(barrier)):  # as on another node
            with pytest.raises(PolicyNotCompiled):
                reader.get_acl(("long",), inline=False)
            await asyncio.gather(*(reader.precompile(("long",)) for _ in range(5)))
            assert reader.get_acl(("long",), inline=False).capabilities("secret/data/7/a") == ["read"]
    assert calls.most_per_iteration < BLOCKING_CALLS_MAX
    await policies.write("other", READ_A)
    assert policies.get_acl(("long",), inline=False).capabilities("a") == ["deny"]


async def test_policy_with_many_templated_rules_must_be_precompiled_for_each_entity(policies):
    await policies.write("own", "".join(f'path "{n}/{{{{identity.entity.name}}}}" {{ }}\n' for n in range(1_000)))
    for name in ("ann", "bob"):
        with pytest.raises(PolicyNotCompiled):
            policies.get_acl(("own",), IdentityContext(name, name), inline=False)
        await policies.precompile(("own",), IdentityContext(name, name))
        assert policies.get_acl(("own",), IdentityContext(name, name), inline=False)


def test_default_password_has_all_character_classes(policies):
    passwords = {policies.generate_password("") for _ in range(50)}
    assert len(passwords) == 50
    for password in passwords:
        assert re.fullmatch(r"(?=.*[a-z])(?=.*[A-Z])(?=.*[0-9])(?=.*-)[a-zA-Z0-9-]{20}", password)


async def test_password_policy_can_be_written_used_and_deleted(policies):
    text = 'length = 20 rule "charset" { charset = "abcde" min-chars = 1 }'
    await policies.write_password_policy("spp", text)
    assert policies.read_password_policy("spp") == text
    assert policies.list_password_policies() == ["spp"]
    password = policies.generate_password("spp")
    assert len(password) == 20
    await policies.delete_password_policy("spp")
    await policies.delete_password_policy("spp")
    assert policies.read_password_policy("spp") is None
    with pytest.raises(NotFound) as caught:
        policies.generate_password("spp")
    assert caught.value.messages == ("1 error occurred:\n\t* policy does not exist\n\n",)
    for name, bad, reason in [
        ("p", "", "missing policy"),
        ("", text, "missing policy name"),
        ("p", text + " " * 65536, "a password policy must have at most 65536 characters"),
        ("p", "length = 3", "invalid password policy: 1 error occurred:\n\t* no charset specified\n\n"),
    ]:
        with pytest.raises(BadRequest) as raised:
            await policies.write_password_policy(name, bad)
        assert raised.value.messages == (f"1 error occurred:\n\t* {reason}\n\n",)
