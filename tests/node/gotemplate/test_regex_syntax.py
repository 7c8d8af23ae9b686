"""Every user of regular expressions accepts Go's syntax."""

import pytest

from strongroom_node.agent.template.regex import Regex
from strongroom_node.events.filter import _compile_regex
from strongroom_node.gotemplate.errors import FunctionError
from strongroom_node.gotemplate.limits import EvaluationBudget

UNASSIGNED = "\u0378"
TEXT = f"aZ1]Ω中\n{UNASSIGNED}"


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        (r"\p{Letter}", "aZΩ中"),
        (r"\pl", "aZΩ中"),
        (r"\p{greek}", "Ω"),
        (r"\P{^UPPERCASE letter}", "ZΩ"),
        (r"(?i)\p{Lowercase_Letter}", "aZΩ"),
        (r"\p{ASCII}", "aZ1]\n"),
        (r"[1\P{ascii}]", f"1Ω中{UNASSIGNED}"),
        (r"[]\p{LC}]", "aZ]Ω"),
        (r"[[:digit:]\p{Cn}]|\p{LC}", f"aZ1Ω{UNASSIGNED}"),
        (r"[^\P{Cased-Letter}]", "aZΩ"),
        (r"\p{Other}", f"\n{UNASSIGNED}"),
        (r"\p{Assigned}", TEXT[:-1]),
        (r"\p{Old_Italic}|\p{digit}", "1"),
    ],
)
def test_unicode_class_matches_in_templates_and_event_filters(pattern, expected):
    for matches in (Regex(pattern, EvaluationBudget()).matches, _compile_regex(pattern)[0]):
        assert "".join(filter(matches, TEXT)) == expected


@pytest.mark.parametrize("pattern", [r"\Q\p{Letter}\E", r"\Q\p{Letter}", r"\\p{Letter}"])
def test_quoted_class_is_literal_text(pattern):
    assert Regex(pattern, EvaluationBudget()).matches(r"\p{Letter}")


@pytest.mark.parametrize("pattern", [r"\p{Letters}", r"[+-\p{ASCII}]", r"(\p{ASCII}", r"\p{Cn}" * 11])
def test_invalid_or_oversized_class_is_rejected(pattern):
    with pytest.raises(FunctionError, match="error parsing regexp"):
        Regex(pattern, EvaluationBudget())


def test_shared_group_name_refers_to_the_group_that_matched():
    regex = Regex(r"[(]|\(|(?:(x))|(?P<n>a)|(?<n>b)", EvaluationBudget())
    assert regex.replace_all("xab", "<$n>") == "<><a><b>"
