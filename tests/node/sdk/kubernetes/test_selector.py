"""Label selectors."""

import pytest

from strongroom_node.sdk.kubernetes.selector import SELECTOR_CHARACTERS_MAX, parse_selector

LABELS = {"app": "shop", "tier": "web"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{}", True),
        ("matchLabels: {app: shop}", True),
        ('{"matchLabels": {"app": "shop", "tier": "db"}}', False),
        ("matchLabels: {other: shop}", False),
        ("matchExpressions: [{key: app, operator: In, values: [shop, bank]}]", True),
        ("matchExpressions: [{key: app, operator: NotIn, values: [shop]}]", False),  # codespell:ignore notin
        ("matchExpressions: [{key: other, operator: NotIn, values: [shop]}]", True),  # codespell:ignore notin
        ("matchExpressions: [{key: other, operator: In, values: [shop]}]", False),
        ("matchExpressions: [{key: tier, operator: Exists}, {key: other, operator: DoesNotExist}]", True),
        ("matchExpressions: [{key: tier, operator: DoesNotExist}]", False),
    ],
)
def test_selector_matches_the_labels(text, expected):
    assert parse_selector(text).matches(LABELS) is expected


@pytest.mark.parametrize(
    ("text", "labels"),
    [
        ("matchLabels:\n  secrets: true", {"secrets": "true"}),
        (
            "matchLabels: {a: yes, b: 7, c: 1.50, d: 2.0, 5: null}",
            {"a": "true", "b": "7", "c": "1.5", "d": "2", "5": ""},
        ),
        ("matchLabels: {since: 2024-01-31}", {"since": "2024-01-31"}),
        ('{\n\t"MatchLabels": {"App": "a"},\n\t"matchExpressions": null\n}', {"App": "a"}),
        ("# R&D!\nmatchLabels: {a: &name shop, b: *name, <<: {c: !!str 1.0}}", {"a": "shop", "b": "shop", "c": "1.0"}),
    ],
)
def test_irregularly_formatted_labels_are_parsed_as_in_kubernetes(text, labels):
    assert parse_selector(text).match_labels == labels


@pytest.mark.integration
@pytest.mark.parametrize(
    "text",
    [
        "app=shop",
        "",
        "[]",
        "matchLabel: {app: shop}",  # a typo must not select everything
        "matchLabels: {app: [a]}",
        "matchExpressions: [{key: app, operator: In}]",
        "matchExpressions: [{key: app, operator: Exists, values: [shop]}]",
        "matchExpressions: [{key: app, operator: Like, values: [shop]}]",
        "matchLabels: {",
        "matchLabels: &a {app: *a}",
        "a0: &a0 {a: b}\n" + "".join(f"a{n + 1}: &a{n + 1} {{<<: [*a{n}, *a{n}]}}\n" for n in range(60)),
        "matchLabels: {app: !!bool shop}",
        "matchLabels:\n  app: " + "1:" * 200 + "1.0",  # a base 60 number that no float can hold
        "matchLabels: {app: shop}\n---\nmatchLabels: {tier: web}",
        "!!python/object:os.system {}",
        "[" * SELECTOR_CHARACTERS_MAX,
        "a" * (SELECTOR_CHARACTERS_MAX + 1),
    ],
)
def test_invalid_selector_is_rejected(text):
    with pytest.raises(ValueError):
        parse_selector(text)
