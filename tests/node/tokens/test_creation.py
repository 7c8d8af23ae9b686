"""Rules for child tokens: every privilege escalation must be rejected."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.creation import (
    CreationContext,
    TokenRequest,
    draft_token,
    parse_token_request,
    require_parent,
    restrict_to_namespace,
    validate_entity_alias,
)
from strongroom_node.tokens.roles import TokenRole
from strongroom_node.tokens.ttl import TTLLimits

LIMITS = TTLLimits(100.0, 1000.0)
PARENT = TokenEntry(
    key="hp", policies=("a", "b", "default"), creation_ttl=50.0, entity_id="e1", bound_cidrs=("10.0.0.0/8",)
)
ROOT = TokenEntry(key="hr", policies=("root",))


def build_context(*, is_sudo=False, **overrides):
    return CreationContext(
        path="auth/token/create", is_orphan_path=False, is_sudo=is_sudo, limits=LIMITS, now=10.0, **overrides
    )


def draft_entry(request=None, parent=PARENT, role=None, *, is_sudo=False, orphan_path=False):
    context = CreationContext("auth/token/create", orphan_path, is_sudo, LIMITS, 10.0)
    return draft_token(request or TokenRequest(), parent, role, context).entry


def expect_rejection(request, parent=PARENT, role=None, *, is_sudo=False):
    with pytest.raises(BadRequest) as caught:
        draft_entry(request, parent, role, is_sudo=is_sudo)
    return caught.value.messages[0]


def test_child_inherits_from_its_parent_by_default():
    entry = draft_entry()
    assert entry.policies == ("a", "b", "default")
    assert (entry.parent, entry.entity_id, entry.bound_cidrs) == ("hp", "e1", ("10.0.0.0/8",))
    assert (entry.creation_ttl, entry.expire_time, entry.renewable, entry.display_name) == (100.0, 110.0, True, "token")


@pytest.mark.guarantee(label="G10")
def test_child_policies_must_be_a_subset_of_the_parents_without_sudo():
    assert draft_entry(TokenRequest(policies=("a",))).policies == ("a", "default")
    assert draft_entry(TokenRequest(policies=("A",), no_default_policy=True)).policies == ("a",)
    assert expect_rejection(TokenRequest(policies=("c",))) == "child policies must be subset of parent"
    assert draft_entry(TokenRequest(policies=("c",)), is_sudo=True).policies == ("c", "default")


def test_default_policy_is_inherited_only_from_a_parent_that_has_it():
    parent = TokenEntry(key="hp", policies=("a",))
    assert draft_entry(TokenRequest(policies=("a",)), parent).policies == ("a",)
    assert expect_rejection(TokenRequest(policies=("default",)), parent) == "child policies must be subset of parent"


@pytest.mark.parametrize("name", ["root", "ROOT", " root "])
def test_only_a_root_token_can_create_a_root_token(name):
    message = "root tokens may not be created without parent token being root"
    assert expect_rejection(TokenRequest(policies=(name,)), is_sudo=True) == message
    role = TokenRole(name="r", allowed_policies=("root",))
    assert expect_rejection(TokenRequest(), role=role, is_sudo=True) == message
    role = TokenRole(name="r", allowed_policies_glob=("*",))
    assert expect_rejection(TokenRequest(policies=("a", name)), role=role, is_sudo=True) == message
    assert draft_entry(TokenRequest(policies=(name, "a")), ROOT, is_sudo=True).policies == ("root",)


@pytest.mark.parametrize("name", ["response-wrapping", "control-group", "Response-Wrapping"])
def test_internal_policies_cannot_be_assigned(name):
    assert expect_rejection(TokenRequest(policies=(name,)), ROOT, is_sudo=True).startswith("cannot assign policy")


def test_custom_id_orphan_and_period_require_sudo():
    assert expect_rejection(TokenRequest(id="mine")) == "root or sudo privileges required to specify token id"
    assert expect_rejection(TokenRequest(no_parent=True)) == "root or sudo privileges required to create orphan token"
    assert expect_rejection(TokenRequest(period=5)) == "root or sudo privileges required to create periodic token"
    assert draft_entry(TokenRequest(no_parent=True), is_sudo=True).is_orphan
    requests = (
        TokenRequest(id="mine"),
        TokenRequest(no_parent=True),
        TokenRequest(period=5),
        TokenRequest(policies=("a",)),
    )
    assert all(request.needs_sudo for request in requests)
    assert not TokenRequest(ttl=5, num_uses=1, no_default_policy=True).needs_sudo
    assert draft_entry(orphan_path=True).is_orphan


@pytest.mark.parametrize("token", ["s.x", "a.b", "hvs.abc", "hvb.abc"])
def test_custom_id_cannot_use_a_reserved_prefix_or_a_dot(token):
    assert expect_rejection(TokenRequest(id=token), is_sudo=True).startswith("custom token ID cannot have")


def test_orphan_inherits_neither_entity_nor_bound_cidrs():
    entry = draft_entry(TokenRequest(no_parent=True), is_sudo=True)
    assert (entry.entity_id, entry.bound_cidrs) == ("", ())


def test_root_token_expires_only_with_a_ttl_and_cannot_create_a_non_expiring_child():
    entry = draft_entry(parent=ROOT, is_sudo=True)
    assert (entry.creation_ttl, entry.expire_time, entry.renewable) == (0.0, 0.0, False)
    entry = draft_entry(TokenRequest(ttl=60), ROOT, is_sudo=True)
    assert (entry.expire_time, entry.renewable) == (70.0, True)
    entry = draft_entry(TokenRequest(explicit_max_ttl=60), ROOT, is_sudo=True)
    assert entry.expire_time == 70.0
    expiring = TokenEntry(key="hr", policies=("root",), creation_ttl=60.0)
    message = "expiring root tokens cannot create non-expiring root tokens"
    assert expect_rejection(TokenRequest(), expiring, is_sudo=True) == message
    bound = TokenEntry(key="hr", policies=("root",), bound_cidrs=("10.0.0.0/8",))
    assert draft_entry(parent=bound, is_sudo=True).bound_cidrs == ()


def test_child_creation_is_rejected_if_the_parent_is_a_batch_token_use_limited_or_missing():
    assert require_parent(PARENT) is PARENT
    for parent, message in (
        (None, "no parent found"),
        (TokenEntry(key="h", type="batch"), "batch tokens cannot create more tokens"),
        (TokenEntry(key="h", num_uses=1), "restricted use token"),
        (TokenEntry(key="h", num_uses=-1), "restricted use token"),
    ):
        with pytest.raises(BadRequest, match=message):
            require_parent(parent)


def test_batch_token_is_not_renewable_and_cannot_have_num_uses_period_or_explicit_max_ttl():
    for request, name in (
        (TokenRequest(type="batch", num_uses=1), "num_uses"),
        (TokenRequest(type="batch", period=5), "period"),
        (TokenRequest(type="batch", explicit_max_ttl=5), "explicit_max_ttl"),
    ):
        assert expect_rejection(request) == f'batch tokens cannot have "{name}" set'
    assert (
        expect_rejection(TokenRequest(type="batch", policies=("root",)), ROOT, is_sudo=True)
        == "batch tokens cannot be root tokens"
    )
    assert expect_rejection(TokenRequest(type="other")) == "invalid 'token_type' value"
    entry = draft_entry(TokenRequest(type="batch", renewable=True))
    assert (entry.type, entry.renewable, entry.num_uses) == ("batch", False, 0)


def test_role_sets_token_type_uses_orphan_renewable_and_bound_cidrs():
    role = TokenRole(
        name="r",
        orphan=True,
        renewable=False,
        path_suffix="v2",
        token_num_uses=5,
        token_bound_cidrs=("1.2.3.4",),
        token_period=20.0,
        token_explicit_max_ttl=30.0,
        token_no_default_policy=True,
    )
    entry = draft_entry(TokenRequest(num_uses=9), role=role)
    assert (entry.is_orphan, entry.renewable, entry.num_uses, entry.bound_cidrs) == (True, False, 5, ("1.2.3.4",))
    assert (entry.path, entry.role, entry.creation_ttl, entry.policies) == (
        "auth/token/create/v2",
        "r",
        20.0,
        ("a", "b"),
    )
    assert draft_entry(TokenRequest(policies=("a", "default")), role=role).policies == ("a", "default")
    assert draft_entry(TokenRequest(policies=("a", "default"), no_default_policy=True), role=role).policies == ("a",)
    assert draft_entry(TokenRequest(num_uses=3), role=role).num_uses == 3
    assert draft_entry(TokenRequest(), role=role).num_uses == 5
    assert draft_entry(TokenRequest(type="batch"), role=TokenRole(name="r", token_type="service")).type == "service"
    assert draft_entry(role=TokenRole(name="r", token_type="default-batch")).type == "batch"
    assert (
        draft_entry(TokenRequest(type="service"), role=TokenRole(name="r", token_type="default-batch")).type
        == "service"
    )


@pytest.mark.parametrize("limit", [{"token_explicit_max_ttl": 30.0}, {"token_num_uses": 1}, {"token_period": 20.0}])
@pytest.mark.parametrize("kind", ["default-service", "default-batch", "batch"])
def test_batch_token_cannot_escape_the_limits_of_its_role(limit, kind):
    role = TokenRole(name="r", token_type=kind, **limit)
    for request in (
        (TokenRequest(type="batch"), TokenRequest()) if kind != "default-service" else (TokenRequest(type="batch"),)
    ):
        assert expect_rejection(request, role=role).startswith(f'the role sets "{next(iter(limit))}"')
    if kind != "batch":
        assert draft_entry(TokenRequest(type="service"), role=role).type == "service"


def test_lower_ttl_or_period_of_role_and_request_applies_with_a_warning():
    role = TokenRole(name="r", token_explicit_max_ttl=30.0, token_period=20.0)
    draft = draft_token(TokenRequest(explicit_max_ttl=40, period=10), PARENT, role, build_context(is_sudo=True))
    assert draft.entry.creation_ttl == 10
    assert draft.warnings == [
        "Explicit max TTL specified both during creation call and in role; using the lesser value of 30 seconds",
        "Period specified both during creation call and in role; using the lesser value of 10 seconds",
    ]


def test_allowed_and_disallowed_policies_of_a_role_are_enforced():
    role = TokenRole(name="r", allowed_policies=("x", "y"), disallowed_policies=("y",))
    assert draft_entry(TokenRequest(policies=("x",)), role=role).policies == ("default", "x")
    assert expect_rejection(TokenRequest(policies=("z",)), role=role) == (
        'token policies (["default" "z"]) must be subset of the role\'s allowed policies (["default" "x" "y"]) '
        "or glob policies ([])"
    )
    assert expect_rejection(TokenRequest(), role=role) == 'token policy "y" is disallowed by this role'
    role = TokenRole(name="r", disallowed_policies_glob=("d*",))
    assert draft_entry(TokenRequest(policies=("anything",)), role=role).policies == ("anything",)
    assert (
        expect_rejection(TokenRequest(policies=("default",)), role=role)
        == 'token policy "default" is disallowed by this role'
    )
    role = TokenRole(name="r", allowed_policies_glob=("team-*",))
    assert draft_entry(TokenRequest(policies=("team-x",)), role=role).policies == ("default", "team-x")
    assert draft_entry(TokenRequest(), role=role).policies == ("default",)


def test_an_entity_alias_needs_a_role_that_allows_it():
    role = TokenRole(name="r", allowed_entity_aliases=("web-*", "me"))
    assert validate_entity_alias(TokenRequest(), None) == ""
    assert validate_entity_alias(TokenRequest(entity_alias="Me"), role) == "me"
    assert validate_entity_alias(TokenRequest(entity_alias="web-1"), role) == "web-1"
    with pytest.raises(BadRequest, match="only allowed in combination with token role"):
        validate_entity_alias(TokenRequest(entity_alias="me"), None)
    with pytest.raises(BadRequest, match="invalid 'entity_alias' value"):
        validate_entity_alias(TokenRequest(entity_alias="other"), role)


@pytest.mark.parametrize(
    ("name", "expected"),
    [("My App!", "token-My-App"), ("", "token"), ("a/b", "token-a-b"), ("x--_ y!!", "token-x----y-"), ("é", "token-")],
)
def test_display_name_is_sanitized(name, expected):
    assert draft_entry(TokenRequest(display_name=name)).display_name == expected


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"num_uses": -1}, "number of uses cannot be negative"),
        ({"ttl": "-1h"}, "ttl must be positive"),
        ({"ttl": "abc"}, 'time: invalid duration "abc"'),
        ({"period": "-5"}, "period must be positive"),
        ({"explicit_max_ttl": "-5"}, "explicit_max_ttl must be positive"),
        ({"lease": "-5"}, "lease must be positive"),
    ],
)
def test_negative_or_malformed_field_is_rejected(fields, message):
    with pytest.raises(BadRequest) as caught:
        parse_token_request(Request(Operation.UPDATE, "auth/token/create", fields=fields))
    assert caught.value.messages == (message,)


def test_lease_field_is_a_deprecated_alias_of_ttl():
    assert parse_token_request(Request(Operation.UPDATE, "x", fields={"lease": "10m"})).ttl == 600
    assert parse_token_request(Request(Operation.UPDATE, "x", fields={"lease": "10m", "ttl": "5"})).ttl == 5


names = st.sets(st.sampled_from(["a", "b", "c", "root", "default", "response-wrapping"]), max_size=4)


@pytest.mark.integration
@given(names, names, st.booleans(), st.booleans(), st.sampled_from(["", "service", "batch"]))
def test_without_sudo_no_child_has_more_privileges_than_its_parent(
    parent_policies, requested, no_default, renewable, kind
):
    parent = TokenEntry(key="hp", policies=tuple(parent_policies - {"response-wrapping"}))
    request = TokenRequest(policies=tuple(requested), no_default_policy=no_default, renewable=renewable, type=kind)
    try:
        entry = draft_entry(request, parent)
    except BadRequest:
        return
    assert set(entry.policies) <= set(parent.policies) or "root" in parent.policies
    assert not set(entry.policies) & {"response-wrapping"}
    assert "root" not in entry.policies or "root" in parent.policies


def test_token_of_an_ancestor_namespace_needs_sudo_and_its_child_inherits_neither_policies_nor_entity():
    with pytest.raises(BadRequest, match="sudo privileges required to directly generate"):
        restrict_to_namespace(TokenRequest(), PARENT, "child", is_sudo=False)
    with pytest.raises(BadRequest, match="root tokens may not be created from a parent namespace"):
        restrict_to_namespace(TokenRequest(policies=("Root",)), ROOT, "child", is_sudo=True)
    parent = restrict_to_namespace(TokenRequest(), PARENT, "child", is_sudo=True)
    assert (parent.policies, parent.entity_id) == (("default",), "")


@pytest.mark.parametrize(
    ("role_fields", "message"),
    [
        (None, "must be subset of parent"),
        ({}, "must be subset of parent"),
        ({"allowed_policies": ("a",)}, "must be subset of the role's"),
        ({"allowed_policies_glob": ("a*",)}, "must be subset of the role's"),
        ({"disallowed_policies": ("z",)}, "is disallowed by this role"),
        ({"disallowed_policies_glob": ("z*",)}, "is disallowed by this role"),
    ],
)
def test_one_forbidden_policy_among_allowed_ones_rejects_the_request(role_fields, message):
    role = None if role_fields is None else TokenRole(name="r", **role_fields)
    assert message in expect_rejection(TokenRequest(policies=("a", "z")), role=role)


def test_sudo_does_not_override_the_policy_limits_of_a_role():
    role = TokenRole(name="r", allowed_policies=("a",))
    assert "must be subset of the role's" in expect_rejection(TokenRequest(policies=("z",)), role=role, is_sudo=True)


def test_disallowed_policy_is_not_inherited_from_the_parent():
    role = TokenRole(name="r", disallowed_policies=("b",))
    assert expect_rejection(TokenRequest(), role=role) == 'token policy "b" is disallowed by this role'


def test_child_does_not_inherit_the_default_policy_from_a_parent_without_it():
    assert draft_entry(parent=TokenEntry(key="hp", policies=("a",))).policies == ("a",)


def test_no_parent_option_does_not_orphan_a_token_of_a_non_orphan_role():
    assert draft_entry(TokenRequest(no_parent=True), role=TokenRole(name="r"), is_sudo=True).parent == "hp"


def test_create_orphan_still_needs_sudo_for_a_period_a_custom_id_or_a_policy_that_the_parent_lacks():
    for request in (TokenRequest(period=5), TokenRequest(policies=("z",)), TokenRequest(id="mine")):
        with pytest.raises(BadRequest):
            draft_entry(request, orphan_path=True)


def test_role_limits_apply_when_the_request_exceeds_them():
    role = TokenRole(name="r", token_explicit_max_ttl=30.0)
    assert draft_entry(TokenRequest(ttl=500, explicit_max_ttl=40), role=role).expire_time == 40.0
    role = TokenRole(name="r", token_period=20.0)
    assert draft_entry(TokenRequest(period=50), role=role, is_sudo=True).creation_ttl == 20.0


def test_periodic_root_token_expires_and_keeps_the_bound_cidrs_of_its_parent():
    parent = TokenEntry(key="hr", policies=("root",), bound_cidrs=("10.0.0.0/8",))
    entry = draft_entry(TokenRequest(period=20), parent, is_sudo=True)
    assert (entry.expire_time, entry.bound_cidrs) == (30.0, ("10.0.0.0/8",))


@pytest.mark.parametrize("aliases", [(), ("m",), ("me2",)])
def test_entity_alias_is_rejected_unless_it_fully_matches_an_allowed_entity_alias(aliases):
    with pytest.raises(BadRequest, match="invalid 'entity_alias' value"):
        validate_entity_alias(TokenRequest(entity_alias="me"), TokenRole(name="r", allowed_entity_aliases=aliases))


def test_custom_id_is_rejected_in_a_namespace_even_with_sudo():
    parent = TokenEntry(key="hp", policies=("a",), namespace="child")
    with pytest.raises(BadRequest, match="only be manually specified in the root namespace"):
        restrict_to_namespace(TokenRequest(id="mine"), parent, "child", is_sudo=True)


@pytest.mark.parametrize(
    ("name", "value", "overriding", "agreeing"),
    [
        ("no_parent", True, {}, {"orphan": True}),
        ("type", "batch", {"token_type": "service"}, {"token_type": "default-service"}),
        ("num_uses", 3, {"token_num_uses": 2}, {"token_num_uses": 4}),
        ("ttl", 30.0, {"token_period": 60.0}, {"token_period": 30.0}),
    ],
)
def test_parameter_that_a_role_overrides_causes_a_warning(name, value, overriding, agreeing):
    def list_warnings(settings, **fields):
        return draft_token(TokenRequest(**fields), PARENT, TokenRole(name="ci", **settings), build_context()).warnings

    [warning] = list_warnings(overriding, **{name: value})
    assert warning.startswith(f'The role "ci" overrides {name}: ')
    assert list_warnings(agreeing, **{name: value}) == list_warnings(overriding) == []


def test_custom_id_of_a_batch_token_causes_a_warning():
    role = TokenRole(name="ci", token_type="batch")
    [warning] = draft_token(TokenRequest(id="mine"), PARENT, role, build_context(is_sudo=True)).warnings
    assert warning.startswith("id has no effect")


@pytest.mark.parametrize(
    "settings",
    [{"token_type": "batch"}, {"renewable": False}, {"token_num_uses": 2}, {"token_period": 60.0}, {"orphan": True}],
)
def test_defaults_that_clients_send_cause_no_role_warning(settings):
    defaults = TokenRequest(type="service", renewable=True, num_uses=0, no_parent=False, ttl=0.0)
    assert draft_token(defaults, PARENT, TokenRole(name="ci", **settings), build_context()).warnings == []
