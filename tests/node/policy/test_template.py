import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import (
    AliasContext,
    GroupContext,
    IdentityContext,
    TemplateInvalid,
    check_template,
    render_template,
)
from strongroom_node.sdk.names.validation import PATH_METACHARACTERS
from strongroom_node.sdk.request import Operation

ANN = IdentityContext(
    id="e1",
    name="ann",
    metadata={"team": "red", "a.b": "dotted", "empty": "", "bad": "x/y"},
    aliases=(AliasContext("a1", "ann@up", "auth_up_1", {"m": "1"}, {"c": "2"}),),
    groups=(GroupContext("g1", "ops", {"site": "berlin"}),),
)


@pytest.mark.parametrize(
    ("selector", "value"),
    [
        ("identity.entity.id", "e1"),
        ("identity.entity.name", "ann"),
        (" identity.entity.metadata.team ", "red"),
        ("identity.entity.metadata.a.b", "dotted"),
        ("identity.entity.metadata.empty", None),
        ("identity.entity.metadata.bad", None),
        ("identity.entity.metadata.none", None),
        ("identity.entity.metadata", None),
        ("identity.entity.aliases.auth_up_1.id", "a1"),
        ("identity.entity.aliases.auth_up_1.name", "ann@up"),
        ("identity.entity.aliases.auth_up_1.metadata.m", "1"),
        ("identity.entity.aliases.auth_up_1.custom_metadata.c", "2"),
        ("identity.entity.aliases.other.name", None),
        ("identity.groups.ids.g1.name", "ops"),
        ("identity.groups.names.ops.id", "g1"),
        ("identity.groups.names.ops.metadata.site", "berlin"),
        ("identity.groups.names.dev.id", None),
        ("identity.groups.names.ops", None),
        ("time.now", None),
        ("", None),
    ],
)
def test_template_parameter_renders_its_value_or_fails(selector, value):
    path = "x/{{" + selector + "}}/y"
    assert render_template(path, ANN, PATH_METACHARACTERS) == (None if value is None else f"x/{value}/y")
    assert render_template(path, None, PATH_METACHARACTERS) is None


@pytest.mark.guarantee(label="G40")
@pytest.mark.integration
@given(st.text(max_size=12))
def test_entity_name_cannot_inject_wildcards_or_slashes_into_a_templated_path(name):
    filled = render_template("kv/{{identity.entity.name}}/*", IdentityContext("e", name), PATH_METACHARACTERS)
    if filled is not None:
        assert filled == f"kv/{name}/*"
        assert name
        assert not set(name) & set("/+*")


def test_rule_with_an_unresolved_template_is_dropped_and_other_rules_still_apply():
    text = (
        'path "id/{{identity.entity.id}}/*" { capabilities = ["read"] }'
        'path "none/{{identity.entity.metadata.none}}" { capabilities = ["read"] }'
        'path "plain" { capabilities = ["read"] }'
    )
    policy = parse_policy("p", text)
    acl = compile_policies([policy], identity=ANN)
    paths = ["id/e1/k", "id/other/k", "none/", "none/{{identity.entity.metadata.none}}", "plain"]
    assert [acl.capabilities(path) for path in paths] == [["read"], ["deny"], ["deny"], ["deny"], ["read"]]
    bare = compile_policies([policy])
    assert bare.capabilities("id//k") == ["deny"]
    assert bare.capabilities("plain") == ["read"]


@pytest.mark.parametrize("path", ["a}}", "{{a", "{{a}}}}", "{{{{a}}", "a}}b{{c"])
def test_unbalanced_braces_are_rejected(path):
    with pytest.raises(TemplateInvalid):
        check_template(path)
    assert check_template("{{a}}/{{b}}")
    assert not check_template("a{b}")


def is_denied(team, text, path):
    """Return whether a team's member is denied a path, given `text` and a policy that grants `kv/*`."""
    caller = IdentityContext("e", "ann", metadata={} if team is None else {"team": team})
    policies = [parse_policy("all", 'path "kv/*" { capabilities = ["read"] }'), parse_policy("p", text)]
    return not compile_policies(policies, identity=caller).check(Operation.READ, path).allowed


TEAM = "{{identity.entity.metadata.team}}"


@pytest.mark.parametrize("team", ["red/one", "red*", "+", "*", "a+b"])
def test_deny_with_an_unsafe_template_value_matches_any_segment(team):
    text = f'path "kv/{TEAM}/*" {{ capabilities = ["deny"] }} path "kv/open/x" {{ capabilities = ["read"] }}'
    assert is_denied(team, text, "kv/red/one")
    assert is_denied(team, text, "kv/any/thing/else")
    assert not is_denied(team, text, "kv/red")
    assert not is_denied(team, text, "kv/open/x")


@pytest.mark.parametrize("restriction", ['capabilities = ["deny"]', 'capabilities = ["read"] mfa_methods = ["m"]'])
@pytest.mark.parametrize(
    ("pattern", "team", "denied", "allowed"),
    [
        (f"kv/{TEAM}/review", "eu/shop", "kv/eu/shop/review", "kv/eu/other/review"),
        (f"kv/{TEAM}/review", "/eu/shop/", "kv/eu/shop/review", "kv/eu/shop/reviews"),
        (f"kv{TEAM}/review", "/eu/shop", "kv/eu/shop/review", "kv/eu/shop"),
        (f"{TEAM}/review", "/kv/shop", "kv/shop/review", "kv/eu/review"),
        (f"kv/{TEAM}", "eu/c++/a*b", "kv/eu/c++/a*b", "kv/eu/c/ab"),
        (f"kv/{TEAM}/review", "eu/+", "kv/eu/+/review", "kv/us/+/review"),
        (f"kv/{TEAM}/*", "eu/shop", "kv/eu/shop/a/b", "kv/eu"),
        (f"kv/eu/+/a-{TEAM}/{TEAM}*", "b/c", "kv/eu/x/a-b/c/b/cd", "kv/eu/x/a-b"),
    ],
)
def test_restriction_applies_to_the_path_that_a_value_with_a_slash_names(restriction, pattern, team, denied, allowed):
    text = f'path "{pattern}" {{ {restriction} }} path "kv/eu/s*" {{ capabilities = ["read"] }}'
    assert is_denied(team, text, denied)
    assert not is_denied(team, text, allowed)


@pytest.mark.parametrize("team", ["shop", "eu/shop", "ann+x", "a*b"])
def test_specific_grant_of_another_policy_does_not_lift_a_templated_condition(team):
    policies = [
        parse_policy("mfa", f'path "kv/{TEAM}/*" {{ capabilities = ["read"] mfa_methods = ["m"] expiration = 100 }}'),
        parse_policy("db", f'path "kv/{team}/db" {{ capabilities = ["read"] }}'),
    ]
    caller = IdentityContext("e", "ann", metadata={"team": team})
    acls = [compile_policies(policies, now, caller) for now in (99.0, 100.0)]
    assert [acl.check(Operation.READ, f"kv/{team}/db").allowed for acl in acls] == [False, True]


def test_deny_with_a_missing_template_value_is_skipped():
    assert not is_denied(None, f'path "kv/{TEAM}/*" {{ capabilities = ["deny"] }}', "kv/red/one")


def test_deny_with_an_unsafe_template_value_still_expires():
    text = (
        f'path "kv/{TEAM}/*" {{ capabilities = ["deny"] expiration = 100 }} path "kv/*" {{ capabilities = ["read"] }}'
    )
    policy, caller = parse_policy("p", text), IdentityContext("e", "ann", metadata={"team": "a/b"})
    assert compile_policies([policy], 99.0, caller).capabilities("kv/a/b") == ["deny"]
    assert compile_policies([policy], 99.0, caller).expires_at == 100.0
    assert compile_policies([policy], 100.0, caller).capabilities("kv/a/b") == ["read"]


SEGMENT = st.sampled_from(["a", "b", "ab", "+", "", TEAM, f"a{TEAM}", f"{TEAM}b"])
DENIALS = st.builds(
    lambda segments, star: "/".join(["kv", *segments]) + star,
    st.lists(SEGMENT, min_size=1, max_size=3),
    st.sampled_from(["", "*"]),
).filter(lambda pattern: "+*" not in pattern)
GRANTS = st.lists(st.sampled_from(["kv/*", "kv/a/*", "kv/+/b", "kv/a/b", "kv/+/+/*", "kv/ab*", "kv/+"]), min_size=1)
PATHS = st.lists(st.sampled_from(["a", "b", "ab", "aab", "bb"]), min_size=1, max_size=4).map(
    lambda segments: "/".join(["kv", *segments])
)


@pytest.mark.integration
@settings(max_examples=500)
@given(st.lists(DENIALS, min_size=1, max_size=3), GRANTS, PATHS, st.sampled_from(["a", "b", "ab", "aa"]))
def test_unsafe_template_value_never_permits_more_than_a_safe_one(denials, grants, path, team):
    """A value that is not valid in a path must be denied whatever any other value is denied."""
    text = "".join(f'path "{pattern}" {{ capabilities = ["deny"] }} ' for pattern in denials)
    text += "".join(f'path "{pattern}" {{ capabilities = ["read"] }} ' for pattern in grants)
    policy = parse_policy("p", text)

    def is_allowed(value):
        caller = IdentityContext("e", "ann", metadata={"team": value})
        return compile_policies([policy], identity=caller).check(Operation.READ, path).allowed

    if not is_allowed(team):
        assert not is_allowed("x/y")
