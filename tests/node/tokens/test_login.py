import pytest

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.tokens import responses
from strongroom_node.tokens.login import LoginContext, draft_login_token, get_token_type
from strongroom_node.tokens.ttl import TTLLimits

LIMITS = TTLLimits(100.0, 1000.0)


async def log_in(harness, login, *identity_policies, kind="default-service"):
    """Create the token of a login, and return the response's `auth` and its warnings."""
    context = LoginContext("auth/userpass/login/ann", kind, LIMITS)
    decided = draft_login_token(login, "e1", identity_policies, context, harness.clock())
    token, entry = await harness.tokens.create(decided.entry)
    return responses.build_auth(entry, token, identity_policies), decided.warnings


@pytest.mark.parametrize(
    ("role_type", "mount_type", "kind"),
    [
        ("default", "", "service"),
        ("default", "default-service", "service"),
        ("default", "default-batch", "batch"),
        ("batch", "default-service", "batch"),
        ("service", "default-batch", "service"),
        ("batch", "service", "service"),
        ("service", "batch", "batch"),
        ("default-batch", "default-service", "batch"),
        ("default-service", "default-batch", "service"),
        ("", "", "service"),
    ],
)
def test_token_type_combines_the_role_and_mount_settings(role_type, mount_type, kind):
    assert get_token_type(role_type, mount_type) == kind


async def test_login_response_describes_the_token(harness):
    login = Login(
        records=(),
        metadata={"username": "ann"},
        display_name="userpass-ann",
        internal={"x": 1},
        token=TokenParams(policies=("a", "Dev"), ttl=60, num_uses=5, bound_cidrs=("10.0.0.0/8",)),
    )
    auth, warnings = await log_in(harness, login, "group")
    assert warnings == []
    entry = harness.tokens.lookup(auth.client_token)
    assert auth.token_policies == ["a", "default", "dev"]
    assert auth.policies == ["a", "default", "dev", "group"]
    assert entry.policies == ("a", "default", "dev")
    assert (auth.lease_duration, auth.renewable, auth.token_type, auth.orphan) == (60, True, "service", True)
    assert (entry.entity_id, entry.is_orphan, entry.path) == ("e1", True, "auth/userpass/login/ann")
    assert (entry.num_uses, entry.bound_cidrs, entry.internal) == (5, ("10.0.0.0/8",), {"x": 1})
    assert harness.leases.get(entry.lease_id) is not None
    assert entry.lease_id == f"auth/userpass/login/ann/{entry.key}"


async def test_login_ttl_is_capped_with_a_warning(harness):
    auth, warnings = await log_in(harness, Login(records=(), token=TokenParams(ttl=5000)))
    assert auth.lease_duration == 1000
    assert len(warnings) == 1


@pytest.mark.parametrize("policies", [("root",), ("x", "ROOT")])
async def test_login_cannot_create_a_root_token(harness, policies):
    with pytest.raises(BadRequest, match="auth methods cannot create root tokens"):
        await log_in(harness, Login(records=(), token=TokenParams(policies=policies)))
    with pytest.raises(BadRequest, match="auth methods cannot create root tokens"):
        await log_in(harness, Login(records=(), token=TokenParams(policies=("x",))), *policies)
    with pytest.raises(BadRequest, match="cannot assign policy"):
        await log_in(harness, Login(records=(), token=TokenParams(policies=("response-wrapping",))))
    assert harness.records() == []


async def test_login_with_num_uses_gets_a_service_token_if_the_token_type_is_default_batch(harness):
    """The uses of a batch token are not counted."""
    once = Login(records=(), token=TokenParams(num_uses=1))
    auth, warnings = await log_in(harness, once, kind="default-batch")
    assert (auth.token_type, auth.num_uses, warnings) == ("service", 1, [])
    auth, warnings = await log_in(harness, once, kind="batch")
    assert (auth.token_type, warnings) == ("batch", [])


async def test_a_batch_login_stores_nothing(harness):
    params = TokenParams(policies=("x",), num_uses=5, period=30, explicit_max_ttl=60, no_default_policy=True)
    auth, _ = await log_in(harness, Login(records=(), internal={"password": "p"}, token=params), kind="batch")
    assert auth.client_token.startswith("hvb.")
    assert (auth.accessor, auth.renewable, auth.num_uses, auth.lease_duration) == ("", False, 0, 30)
    assert harness.records() == []
    entry = harness.tokens.lookup(auth.client_token)
    assert (entry.policies, entry.no_default_policy, entry.internal) == (("x",), True, {})


@pytest.mark.parametrize("name", ["response-wrapping", "control-group"])
async def test_login_with_an_internal_policy_from_its_entity_is_rejected(harness, name):
    with pytest.raises(BadRequest, match="cannot assign policy"):
        await log_in(harness, Login(records=()), "a", name)


@pytest.mark.parametrize("kind", ["service", "batch"])
@pytest.mark.parametrize("limit", ["max_ttl", "explicit_max_ttl"])
async def test_login_token_of_either_type_has_the_ttl_limit_and_cidrs_of_its_role(harness, kind, limit):
    params = TokenParams(ttl=500, bound_cidrs=("10.0.0.0/8",), **{limit: 60})
    auth, _ = await log_in(harness, Login(records=(), token=params), kind=kind)
    entry = harness.tokens.lookup(auth.client_token)
    assert (entry.creation_ttl, entry.bound_cidrs, entry.entity_id) == (60, ("10.0.0.0/8",), "e1")
    if kind == "service":
        assert getattr(entry, limit) == 60
