"""Label selectors."""

import pytest

from strongroom_node.sdk.kubernetes.selector import SELECTOR_CHARACTERS_MAX, parse_selector

LABELS = {"app": "shop", "tier": "web"}


@pytest.mark.parametrize(
    ("text", "fits"),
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
def test_fits(text, fits):
    assert parse_selector(text).matches(LABELS) is fits


@pytest.mark.integration
@pytest.mark.parametrize(
    "text",
    [
        "app=shop",
        "",
        "[]",
        "matchLabel: {app: shop}",  # a slip must not select everything
        "matchLabels: {app: 1}",
        "matchExpressions: [{key: app, operator: In}]",
        "matchExpressions: [{key: app, operator: Exists, values: [shop]}]",
        "matchExpressions: [{key: app, operator: Like, values: [shop]}]",
        "matchLabels: {",
        "matchLabels: &a {app: shop}",
        "!!python/object:os.system {}",
        "[" * SELECTOR_CHARACTERS_MAX,
        "a" * (SELECTOR_CHARACTERS_MAX + 1),
    ],
)
def test_what_is_refused(text):
    with pytest.raises(ValueError):
        parse_selector(text)
