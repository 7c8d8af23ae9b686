"""A model of Vault 2.0.1's parameter constraints, with generators of constraints and values.

`tests/interop/test_parameter_constraints.py` validates the model against Vault.
"""

from hypothesis import strategies as st

CONSTRAINTS = st.sampled_from(["allowed_parameters", "denied_parameters"])

WORDS = st.sampled_from(["dev", "dev-a", "ops", "admin", "x-admin"])
GLOBS = st.sampled_from(["dev*", "*admin", "*e*", "*", "d*v"])
WORD_LISTS = st.lists(WORDS, min_size=1, max_size=3)

TIDY_PATTERNS = st.lists(WORDS | GLOBS, max_size=3)
TIDY_TEXTS = WORDS | WORD_LISTS.map(",".join) | WORD_LISTS.map(", ".join)
TIDY_VALUES = TIDY_TEXTS | WORD_LISTS
"""Names and lists of names, which have no second spelling."""

TEXTS = WORDS | st.sampled_from(["", "Admin", " admin", "dev,admin", "dev,", "*", "1", "true", "1h", "60m"])
SCALARS = TEXTS | st.booleans() | st.integers(0, 2)
PATTERNS = st.lists(SCALARS | GLOBS | WORD_LISTS, max_size=3)
VALUES = (
    TIDY_VALUES | SCALARS | st.none() | st.lists(SCALARS | st.none() | WORD_LISTS, max_size=3) | st.just({"a": "b"})
)


def is_number(value):
    return isinstance(value, int | float) and not isinstance(value, bool)


def matches(value, pattern):
    if isinstance(pattern, str) and isinstance(value, str) and len(pattern) > 1:
        if pattern[0] == pattern[-1] == "*":
            return pattern[1:-1] in value
        if pattern[0] == "*":
            return value.endswith(pattern[1:])
        if pattern[-1] == "*":
            return value.startswith(pattern[:-1])
    return not is_number(value) and type(value) is type(pattern) and value == pattern


def is_listed(value, patterns, quantifier):
    """Return whether a value is listed as a whole, or `quantifier` (`any` or `all`) of its items are."""
    if not patterns or any(matches(value, pattern) for pattern in patterns):
        return True
    if isinstance(value, str):
        value = [item.strip() for item in value.split(",")] if value else []
    return isinstance(value, list) and quantifier(any(matches(item, each) for each in patterns) for item in value)


def is_allowed_by_vault(value, constraint, patterns):
    """Return Vault's decision on one parameter that `constraint` lists with these patterns."""
    if constraint == "denied_parameters":
        return not is_listed(value, patterns, any)
    return is_listed(value, patterns, all)


def hides_unlisted_item(value, constraint, patterns):
    """Return whether a comma-separated string has an item that is not allowed. Vault lets a glob match the string."""
    if constraint != "allowed_parameters" or not isinstance(value, str):
        return False
    return not is_listed([item.strip() for item in value.split(",")], patterns, all)
