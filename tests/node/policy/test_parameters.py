"""Parameter constraints compare values after the coercion of the request's field."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.suites import parameter_oracle as oracle

from strongroom_node.policy.parameters import find_violation
from strongroom_node.sdk.fields import AnyValue, Bool, Duration, Int, KeyValue, StringList, Text

FIELDS = {
    "exportable": Bool(),
    "num_uses": Int(),
    "ttl": Duration(),
    "role": Text(),
    "policies": StringList(),
    "metadata": KeyValue(),
    "any": AnyValue(),
}


def is_allowed(name, value, *, allowed=None, denied=None):
    return not find_violation(
        {name: value},
        {} if allowed is None else {name: tuple(allowed)},
        {} if denied is None else {name: tuple(denied)},
        (),
        FIELDS,
    )


@pytest.mark.parametrize(
    ("name", "denied", "values"),
    [
        ("exportable", True, [True, "true", "True", "1", 1, "t"]),
        ("exportable", "true", [True, "true", "1", 1]),
        ("exportable", False, [False, "false", 0, "0", ""]),
        ("num_uses", 0, [0, "0", "", "0x0", 0.0]),
        ("num_uses", "1*", [1, "1", 10, "10"]),
        ("ttl", "1h", ["1h", "60m", 3600, "3600", "3600s"]),
        ("role", "boss", ["boss", "BOSS", "Boss", " boss"]),
        ("role", "B*", ["boss", "BOSS"]),
        ("role", "5", [5, "5"]),
        ("policies", "boss", ["boss", "BOSS", ["boss"], ["Boss"], "dev,boss", ["dev", "boss"], " boss "]),
        ("policies", ["a", "b"], [["a", "b"], ["b", "a"], "a,b", "B, A"]),
        ("metadata", {"a": "1"}, [{"a": "1"}, {"a": 1}, "a=1", ["a=1"], '{"a": 1}']),
    ],
)
def test_denied_value_is_denied_in_any_representation(name, denied, values):
    assert [value for value in values if is_allowed(name, value, denied=[denied])] == []


def test_parameter_values_that_are_not_denied_are_allowed():
    assert is_allowed("exportable", False, denied=[True])
    assert is_allowed("num_uses", 2, denied=[1])
    assert is_allowed("ttl", "2h", denied=["1h"])
    assert is_allowed("policies", ["dev", "ops"], denied=["boss"])
    assert is_allowed("policies", [], denied=["boss"])
    assert is_allowed("unknown", "BOSS", denied=["boss"]), (
        "an undeclared field, such as a secret's key, is compared as sent"
    )


@pytest.mark.parametrize(
    ("name", "allowed", "values", "others"),
    [
        ("num_uses", 1, [1, "1", "0x1"], [2, "2", ""]),
        ("num_uses", "1", [1, "1"], [2]),
        ("exportable", True, [True, "true", 1], [False, 0]),
        ("ttl", "1h", ["1h", 3600], ["2h"]),
        ("role", "dev", ["dev"], ["Dev", "ops", ["dev"], None]),
        (
            "policies",
            "dev*",
            ["dev", ["dev"], ["dev-a", "dev-b"], "dev-a,dev-b"],
            ["dev,root", ["dev", "root"], "", []],
        ),
        ("policies", "dev,ops", ["dev,ops", ["dev", "ops"]], ["dev", ["dev"]]),
        ("any", [1, "a"], [[1, "a"]], [["1", "a"], [True, "a"]]),
        ("metadata", {"a": "1"}, [{"a": "1"}, "a=1"], [{"a": "2"}, {"a": "1", "b": "2"}]),
    ],
)
def test_allowed_value_is_accepted_in_any_representation_and_other_values_are_denied(name, allowed, values, others):
    assert [value for value in values if not is_allowed(name, value, allowed=[allowed])] == []
    assert [value for value in others if is_allowed(name, value, allowed=[allowed])] == []


VALUES = st.one_of(st.booleans(), st.integers(-2, 5), st.sampled_from(["true", "1", "0", "a", "A", "a,b", "*", "a*"]))


@pytest.mark.integration
@given(st.sampled_from(sorted(FIELDS)), st.one_of(VALUES, st.lists(VALUES, max_size=2)), VALUES)
def test_value_and_its_coerced_form_get_the_same_decision(name, value, pattern):
    """A caller must not bypass a constraint by sending another representation of a value."""
    try:
        coerced = FIELDS[name].coerce(value)
    except ValueError:
        return
    assert is_allowed(name, value, denied=[pattern]) <= is_allowed(name, coerced, denied=[pattern])
    if isinstance(value, str) == isinstance(coerced, str):
        assert is_allowed(name, value, allowed=[pattern]) == is_allowed(name, coerced, allowed=[pattern])


@pytest.mark.parametrize("kind", ["allowed", "denied"])
def test_request_that_needs_too_many_comparisons_is_denied(kind):
    patterns = ["dev*" if kind == "allowed" else "ops*", *(f"*{number}x" for number in range(1000))]
    assert is_allowed("policies", ["dev"] * 50, **{kind: patterns})
    assert not is_allowed("policies", ["dev"] * 1000, **{kind: patterns})
    assert not is_allowed("role", "dev" * 40_000, **{kind: patterns})


@pytest.mark.parametrize(
    ("data", "allowed", "denied", "required", "violation"),
    [
        ({"a": 1}, {}, {}, ("a", "b"), ("required_parameters", "b")),
        ({"a": 1, "b": 1}, {"a": ()}, {}, (), ("allowed_parameters", "b")),
        ({"a": 1, "B": 1}, {}, {"b": ()}, (), ("denied_parameters", "B")),
        ({"a": 1}, {"a": ()}, {"a": (1,)}, (), ("denied_parameters", "a")),
        ({"a": 1}, {"a": ()}, {"a": (2,), "*": ()}, (), ("denied_parameters", "a")),
        ({"a": 1}, {"a": (2,), "*": ()}, {}, (), ("allowed_parameters", "a")),
        ({"a": 2}, {}, {"a": (1, 2)}, (), ("denied_parameters", "a")),
        ({"role": None}, {}, {"role": ("",)}, (), ("denied_parameters", "role")),
    ],
)
def test_one_offending_parameter_denies_the_request(data, allowed, denied, required, violation):
    assert find_violation(data, allowed, denied, required, FIELDS) == violation


@pytest.mark.parametrize(
    ("pattern", "value"),
    [
        ("dev*", "x-dev"),
        ("*dev", "dev-x"),
        ("dev", "dev-x"),
        ("*", "dev"),
        (["a"], ["a", "b"]),
        (["a", "b"], ["a"]),
        (["a", "b"], ["a", "c"]),
        ({"a": 1, "b": 2}, {"a": 1, "b": 3}),
        (1, True),
        (True, 1),
    ],
)
def test_value_that_nearly_matches_an_allowed_one_is_denied(pattern, value):
    assert is_allowed("untyped", pattern, allowed=[pattern])
    assert not is_allowed("untyped", value, allowed=[pattern])


@pytest.mark.parametrize(
    ("name", "denied", "values", "others"),
    [
        ("untyped", "admin", [["admin"], ["dev", "admin"], "dev, admin", [" admin"]], [["dev"], "dev,ops", [], 1]),
        ("token_policies", "admin", [["ADMIN"], "dev,Admin"], [["dev"]]),
        ("untyped", True, ["true", "T", 1, "1", [True]], [False, "no", 0]),
        ("untyped", "false", [False, "0", "", None], [True, "no"]),
        ("untyped", 16, ["16", "0x10", "16s", ["16"]], [1, True, "x"]),
        ("untyped", "1h", ["60m", 3600], ["2h", 1]),
        ("untyped", ["a", "b"], ["b,a", ["b", "a"]], ["a", ["a", "b", "c"]]),
        ("untyped", {"a": "1"}, ["a=1", {"a": 1}], [{"a": "2"}]),
        ("any", "1h", ["60m"], ["2h"]),
    ],
)
def test_undeclared_parameter_is_denied_if_any_way_to_parse_it_matches(name, denied, values, others):
    assert [value for value in values if is_allowed(name, value, denied=[denied])] == []
    assert [value for value in others if not is_allowed(name, value, denied=[denied])] == []


def test_declared_parameter_is_parsed_only_as_its_own_type():
    assert is_allowed("role", "60m", denied=["1h"])


def decide(name, value, constraint, patterns):
    return is_allowed(name, value, **{constraint.removesuffix("_parameters"): patterns})


@given(st.sampled_from(["untyped", "token_policies", "policies", "role"]), st.data(), oracle.CONSTRAINTS)
def test_constraint_on_names_gives_the_result_of_vault(name, data, constraint):
    value = data.draw(oracle.TIDY_TEXTS if name == "role" else oracle.TIDY_VALUES)
    patterns = data.draw(oracle.TIDY_PATTERNS)
    expected = oracle.is_allowed_by_vault(value, constraint, patterns)
    if name.endswith("policies") and oracle.hides_unlisted_item(value, constraint, patterns):
        expected = False
    assert decide(name, value, constraint, patterns) == expected


@given(st.sampled_from(["untyped", "token_policies", *FIELDS]), oracle.VALUES, oracle.PATTERNS)
def test_every_value_that_vault_denies_is_denied(name, value, patterns):
    assert is_allowed(name, value, denied=patterns) <= oracle.is_allowed_by_vault(value, "denied_parameters", patterns)


@given(oracle.VALUES, oracle.PATTERNS.map(lambda patterns: [each for each in patterns if not oracle.is_number(each)]))
def test_allowed_values_of_an_undeclared_parameter_give_the_result_of_vault(value, patterns):
    expected = oracle.is_allowed_by_vault(value, "allowed_parameters", patterns)
    assert is_allowed("untyped", value, allowed=patterns) == expected


@pytest.mark.parametrize(
    ("value", "patterns"),
    [
        (["a"] * 30_000, ["b"]),
        ("a," * 30_000, ["b"]),
        ([["a"] * 30_000], ["b"]),
        ("a", ["b," * 30_000]),
        ("a", [["b"] * 10_000]),
        ("a", ["1h"] * 10_000),
        ([1] * 1000, [2] * 1000),
    ],
    ids=["list", "string", "nested list", "string pattern", "list pattern", "durations", "numbers"],
)
def test_every_item_of_a_value_or_a_pattern_counts_towards_the_comparison_limit(value, patterns):
    assert find_violation({"p": value}, {}, {"p": patterns}, (), {}) == ("comparison_limit", "p")


@pytest.mark.parametrize(
    ("allowed", "denied", "permitted_users"),
    [
        ({"username": ("app*",), "*": ()}, {}, ["app2"]),
        ({"username": ("app*",)}, {}, []),
        ({"username": ("app*",), "second_username": ()}, {}, ["app2", "postgres"]),
        ({}, {"username": ("postgres",)}, ["app2"]),
        ({}, {"username": ()}, []),
    ],
)
def test_constraint_on_the_username_of_a_static_role_applies_to_its_second_username(allowed, denied, permitted_users):
    def list_permitted(fields):
        users = ("app2", "postgres")
        return [user for user in users if not find_violation({"second_username": user}, allowed, denied, (), fields)]

    assert list_permitted({"username": Text(), "second_username": Text(alias_of=("username",))}) == permitted_users


def test_undeclared_second_username_is_independent_of_the_username():
    assert not find_violation({"second_username": "postgres"}, {}, {"username": ()}, (), {})
