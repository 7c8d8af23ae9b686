"""A secret's name is visible only if the caller could have learned it by listing."""

import pytest
from support.harness.kv_tools import build_policy

from strongroom_node.policy.acl import PolicySet
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.policy.visibility import SecretFilter, Visibility

ANN = IdentityContext("1", "ann")


def create_filter(rules, identity=ANN, **options):
    acl = PolicySet((parse_policy("p", build_policy(rules)),)).compile_acl(identity, 0.0)
    return SecretFilter(acl, "kv/", is_versioned=False, **options)


@pytest.mark.parametrize(
    ("rules", "visibility"),
    [
        ({"kv/a/b": "read"}, Visibility.METADATA),
        ({"kv/a/": "list"}, Visibility.NAME),
        ({"kv/": "list"}, Visibility.HIDDEN),
    ],
)
def test_requested_secret_needs_read_on_it_or_list_on_its_folder(rules, visibility):
    assert create_filter(rules).check_requested_secret("a/b") is visibility


@pytest.mark.parametrize(
    ("rules", "visibility"),
    [
        ({"kv/a/b/": "list"}, Visibility.NAME),
        ({"kv/a/+/": "list"}, Visibility.NAME),
        ({"kv/a/+/": "list", "kv/a/": "deny"}, Visibility.HIDDEN),
        ({"kv/a/*": "list", "kv/a/": "read"}, Visibility.HIDDEN),
    ],
)
def test_folder_in_an_unlistable_parent_is_visible_only_if_a_rule_has_a_segment_for_it(rules, visibility):
    assert create_filter(rules).check("a/b/c") is visibility


def test_rule_for_a_folder_does_not_replace_a_required_listing_of_its_ancestors():
    assert create_filter({"kv/a/": "list"}, require_listable_ancestors=True).check("a/b") is Visibility.HIDDEN


@pytest.mark.parametrize(
    ("pattern", "identity"),
    [
        ("kv/a/x-ann", ANN),
        ("kv/a/x-{{identity.entity.name}}", ANN),
        ("kv/a/x-{{identity.entity.name}}", IdentityContext("1", "a/nn")),
    ],
    ids=["literal", "template", "unsafe-template-value"],
)
def test_deny_on_one_secret_hides_it_after_a_visible_secret_of_the_same_folder(pattern, identity):
    secret_filter = create_filter({"kv/*": "read list", pattern: "deny"}, identity)
    assert [secret_filter.check(name) for name in ("a/b", "a/x-ann")] == [Visibility.METADATA, Visibility.HIDDEN]
