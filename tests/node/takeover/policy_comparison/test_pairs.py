"""The rules that Vault or OpenBao decides differently, alone and across policies."""

import sys
from functools import cache
from itertools import product

import pytest
from support.handback.policies import TEAM, rule

from strongroom_node.differences import policies as rows
from strongroom_node.handback.converters.policies.second_paths import list_openbao_routes
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.mount import Mount
from strongroom_node.takeover.policy_comparison.examples import build_common_path
from strongroom_node.takeover.policy_comparison.index import PatternIndex
from strongroom_node.takeover.policy_comparison.pairs import EXAMPLES_MAX, PolicyComparison
from strongroom_node.takeover.policy_comparison.routes import RouteIndex
from strongroom_node.takeover.policy_comparison.single_rules import describe_rule_differences

TYPES = {"sys/": "system", "identity/": "identity", "kv/": "kv", "ssh/": "ssh", "pki/": "pki"}
TYPES |= {"auth/eu/people/": "userpass", "auth/approle/": "approle", "auth/jwt/": "jwt", "auth/cert/": "cert"}
MOUNTS = [
    Mount(path=path, type=kind, uuid="", accessor="", is_auth=path.startswith("auth/"), options={"version": "2"})
    for path, kind in TYPES.items()
]
ALL = "create read update delete list sudo"


@cache
def index_routes():
    return RouteIndex((mount.path, mount) for mount in MOUNTS)


def compare(target, *texts):
    policies = {f"p{number}": parse_policy("", text).rules for number, text in enumerate(texts)}
    added_routes = list_openbao_routes(MOUNTS) if target == "OpenBao" else ()
    comparison = PolicyComparison(policies, index_routes(), target, added_routes)
    return [comparison.describe_differences(name) for name in policies]


@pytest.mark.parametrize(
    ("broad", "narrow", "row"),
    [
        ("auth/eu/people/users/*", "auth/eu/people/users/admin*", rows.NAME_CASE),
        ("auth/+/+/users/+/password", "auth/eu/people/+/admin/password", rows.NAME_CASE),
        ("auth/*", f"auth/eu/people/users/{TEAM}", rows.NAME_CASE),
        ("*", "+/approle/role/admin/secret-id", rows.NAME_CASE),
        ("auth/jwt/role/A*", "auth/jwt/role/admin", rows.NAME_CASE),
        ("auth/*", "auth/cert/certs/admin", rows.NAME_CASE),
        ("identity/*", "identity/+/name/admins", rows.NAME_CASE),
        ("sys/*", "sys/config/auditing/request-headers/x-trace", rows.NAME_CASE),
        ("sys/*", "sys/policies/acl/42", rows.NAME_CASE),
        ("sys/mounts/*", "sys/mounts/kv", rows.TRAILING_SLASH),
        ("sys/mounts/*", "sys/mounts/kv/", rows.TRAILING_SLASH),
        ("sys/mounts/+", "sys/mounts/kv/*", rows.TRAILING_SLASH),
        ("sys/*", "sys/auth/+", rows.TRAILING_SLASH),
        ("sys/*", "sys/audit/file", rows.TRAILING_SLASH),
        ("sys/*", "sys/namespaces/team", rows.TRAILING_SLASH),
        ("sys/*", "sys/mounts/kv/tune", rows.INNER_TUNE_PATH),
        ("sys/*", "sys/auth/eu/people/tune", rows.INNER_TUNE_PATH),
        ("sys/mounts/eu/kv/*", "sys/mounts/eu/kv/+", rows.INNER_TUNE_PATH),
        ("kv/metadata/*", "kv/metadata/hr/*", rows.WITHHELD_LISTING),
        ("*", f"kv/+/{TEAM}/*", rows.WITHHELD_LISTING),
        ("pki/*", "pki/roles/*", rows.WITHHELD_LISTING),
        ("plugin/*", "plugin/a/+", rows.WITHHELD_LISTING),
        ("ssh/*", "ssh/config/*", rows.EQUIVALENT_ROUTE),
        ("kv/*", "kv/metadata/a/b/*", rows.EQUIVALENT_ROUTE),
    ],
)
def test_escape_is_reported_for_a_denial_or_else_for_the_broader_grant(broad, narrow, row):
    target = "OpenBao" if row is rows.EQUIVALENT_ROUTE else "Vault"
    grant = rule(broad, ALL)
    assert [row in each for each in compare(target, grant, rule(narrow, "deny"))] == [False, True]
    for narrower in (rule(narrow, "read"), rule(narrow, ALL, "max_wrapping_ttl = 60")):
        assert [each.get(row) for each in compare(target, grant, narrower)] == [f"{broad} with {narrow} of p1", None]
        assert row in compare(target, grant + narrower)[0]
    assert not any(row in each for each in compare(target, grant, rule(narrow, ALL)))


@pytest.mark.parametrize(
    ("text", "row"),
    [
        (rule("kv/*", "deny") + rule("kv/metadata/shop/*", "list"), rows.GRANTED_LISTING),
        (rule("kv/*", "read") + rule(f"kv/metadata/{TEAM}/*", "list"), rows.GRANTED_LISTING),
        (rule("sys/*", "list") + rule("sys/leases/lookup/a/*", "list sudo"), rows.GRANTED_LISTING),
        (rule("sys/mounts/kv/", "read"), rows.GRANT_SPELLING),
        (rule("auth/approle/role/Shop/role-id", "read"), rows.GRANT_SPELLING),
    ],
)
def test_grant_that_vault_does_not_apply_is_reported(text, row):
    assert list(compare("Vault", text)[0]) == [row]


@pytest.mark.parametrize(
    "paths",
    [
        ("sys/mounts/kv", "sys/mounts/kv/"),
        ("sys/mounts/kv*",),
        ("kv/metadata/hr/*", "kv/metadata/hr/"),
        (f"kv/metadata/{TEAM}/*", f"kv/metadata/{TEAM}/"),
        ("kv/data/hr/*", "auth/jwt/role/42", "pki/roles/Web", "sys/policies/password/a"),
    ],
)
def test_denial_that_covers_every_spelling_is_not_reported(paths):
    assert compare("Vault", rule("*", ALL), "".join(rule(path, "deny") for path in paths)) == [{}, {}]


@pytest.mark.parametrize("target", ["Vault", "OpenBao"])
def test_restriction_inside_a_grant_that_outranks_it_is_reported(target):
    grant = rule("kv/data/*", "read")
    denial = rule("kv/data/+/prod/*", "deny")
    text = "kv/data/+/prod/* inside kv/data/*"
    assert compare(target, grant, denial)[1][rows.NESTED_RESTRICTION] == f"{text} of p0"
    assert compare(target, grant + denial)[0][rows.NESTED_RESTRICTION] == text
    for other in (denial + rule("kv/data/*", "deny"), rule("kv/data/+/db", "deny"), rule("kv/+/prod/*", "deny")):
        assert not any(rows.NESTED_RESTRICTION in each for each in compare(target, grant, other))


def test_every_conflict_is_named_but_not_repeated_for_each_policy_with_the_broad_grant():
    narrow = (rule(f"kv/metadata/{number}/*", "read") for number in range(2 * EXAMPLES_MAX))
    first, second, *others = compare("Vault", rule("*", ALL), rule("*", ALL), *narrow)
    assert first[rows.WITHHELD_LISTING].count(" with ") == 2 * EXAMPLES_MAX
    assert second[rows.WITHHELD_LISTING].count(" with kv/") == EXAMPLES_MAX
    assert second[rows.WITHHELD_LISTING].endswith("another policy's entry names")
    assert not any(others)


def test_every_escaped_denial_of_a_policy_is_named():
    paths = [f"sys/audit/{number}" for number in range(2 * EXAMPLES_MAX)]
    assert compare("Vault", "".join(rule(path, "deny") for path in paths)) == [{rows.TRAILING_SLASH: ", ".join(paths)}]


@pytest.mark.parametrize("mount", ["mounts/kv", "auth/eu/people", "mounts/auth/jwt"])
@pytest.mark.parametrize("inner", ["config/tune", "+/tune", "a/b/tune", "a/*", "a*"])
def test_grant_of_only_an_inner_tune_path_is_reported(mount, inner):
    grant = rule(f"sys/{mount}/{inner}", ALL)
    assert compare("Vault", grant)[0][rows.INNER_TUNE_PATH] == f"sys/{mount}/{inner}"
    assert rows.INNER_TUNE_PATH not in compare("Vault", grant + rule(f"sys/{mount}/tune", ALL))[0]
    assert rows.INNER_TUNE_PATH not in compare("Vault", rule(f"sys/{mount}2/{inner}", ALL))[0]


@pytest.mark.parametrize(
    ("grant", "other", "is_reported"),
    [
        (rule("kv/*", "list"), "", True),
        (rule(f"kv/+/{TEAM}/*", "list"), "", True),
        (rule("kv/*", ALL), rule("kv/metadata/db", "deny"), True),
        (rule("kv/*", ALL), rule("kv/metadata/hr/*", "list"), True),
        (rule("kv/detailed-metadata/*", "list"), rule("kv/data/hr/db", "deny"), True),
        (rule("kv/detailed-metadata/hr/a/", "list"), rule("kv/data/hr/*", "deny"), True),
        (rule("kv/detailed-metadata/", "scan"), rule("kv/data/hr/db", "deny"), True),
        (rule("kv/detailed-metadata/", "list"), rule("kv/data/hr/db", "deny"), False),
        (rule("kv/detailed-metadata/*", "list"), rule("kv/metadata/*", "list"), False),
        (rule("kv/*", ALL), rule("kv/data/hr/db", "deny"), False),
        (rule("kv/*", "list") + rule("kv/detailed-metadata*", "deny"), "", False),
    ],
)
def test_detailed_listing_is_reported_if_it_reveals_unreadable_metadata(grant, other, is_reported):
    assert any(rows.EQUIVALENT_ROUTE in each for each in compare("OpenBao", grant, other)) == is_reported


@pytest.mark.parametrize(
    "text",
    [
        rule("kv/metadata/@/*", "list") + rule("kv/metadata/+/@/*", "read list"),
        rule("kv/metadata/@/own/*", "list") + rule("kv/metadata/+/@/*", "deny"),
        rule(f"kv/metadata/{TEAM}-@/*", "list"),
        rule("+/@/*", "list") + rule("+/+/@", "list"),
    ],
)
def test_work_grows_linearly_with_rules_that_have_wildcards_or_templates(text):
    counts = []

    def count_call(*_):
        counts[-1] += 1

    for size in (9, 3, 6, 9):  # the first run fills caches
        counts.append(0)
        sys.setprofile(count_call)
        try:
            compare("Vault", *(text.replace("@", f"x{number}") for number in range(size)))
        finally:
            sys.setprofile(None)
    assert counts[3] - counts[2] <= 1.02 * (counts[2] - counts[1])


def test_conflict_is_reported_if_only_the_last_of_many_policies_has_it():
    narrow = rule("kv/metadata/hr/*", "read")
    corrected = [narrow + rule("kv/metadata/hr/", "deny")] * 9
    assert rows.WITHHELD_LISTING in compare("Vault", rule("*", ALL), *corrected, narrow)[0]


@pytest.mark.parametrize(
    ("path", "settings", "expected"),
    [
        ("a", 'allowed_parameters = { a = ["dev-*"] }', {rows.PARAMETER_VALUE, rows.PARAMETER_TYPE}),
        ("a", 'allowed_parameters = { a = ["dev"] }', {rows.EMPTY_PARAMETER, rows.PARAMETER_TYPE}),
        ("a", "denied_parameters = { a = [true] }", {rows.PARAMETER_VALUE}),
        ("a", "denied_parameters = { not_before_duration = [] } allowed_parameters = { a = [] }", set()),
        ("pki/roles/*", "denied_parameters = { not_before_duration = [] }", {rows.OVERRIDING_FIELD}),
        ("a", "pagination_limit = 5", {rows.UNLIMITED_PAGE}),
        ("a/{{identity.groups.names.shop.id}}/*", "", set()),
        ("a/{{identity.entity.metadata.id}}/*", "", {rows.TEMPLATE_SLASH, rows.TEMPLATE_LOCKOUT}),
        ("a/{{ identity.entity.name }}*", "", {rows.TEMPLATE_SLASH, rows.TEMPLATE_LOCKOUT}),
        (f"a/{TEAM}*", "", {rows.TEMPLATE_SLASH, rows.TEMPLATE_LOCKOUT, rows.EMPTY_TEMPLATE}),
    ],
)
def test_constraint_or_template_is_reported_with_its_path(path, settings, expected):
    rules = parse_policy("", rule(path, "update", settings)).rules
    assert describe_rule_differences(rules, index_routes()) == dict.fromkeys(expected, path)


def test_index_finds_exactly_the_overlapping_patterns():
    heads = ["", "a/", "ab/", "+/", "a{{b/c}}/", "a/+/", "+/b/"]
    patterns = list(map("".join, product(heads, ["", "a", "ab", "b", "+", "*", "a*", "ab*", "{{b}}*"])))
    index = PatternIndex((pattern, pattern) for pattern in patterns)
    for pattern in patterns:
        assert index.find(pattern) == [other for other in patterns if build_common_path(pattern, other) is not None]
