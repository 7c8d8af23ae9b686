"""Properties of the language. tests/vectors/templates.txt has the examples that are compared with Go's."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.gotemplate import (
    BUILTINS,
    EvaluationBudget,
    Evaluator,
    FunctionError,
    Syntax,
    TemplateError,
    parse,
)
from strongroom_node.gotemplate.formatting import sprintf
from strongroom_node.gotemplate.literals import format_float, quote
from strongroom_node.gotemplate.values import from_bytes

pytestmark = pytest.mark.integration


def render(text, data=None, functions=BUILTINS, syntax=Syntax()):
    return Evaluator(parse(text, functions, "t", syntax), functions, EvaluationBudget(10_000)).render(data)


WORDS = [
    *("{{", "}}", "{{- ", " -}}", " ", " ", "\n", "if", "else", "end", "range", "with", "define", "block", "template", "break"),
    *("(", ")", "|", ",", ":=", "=", "$", "$a", ".", ".a", "nil", "7", "0x", "1e", "i", "-", "'", '"', '"a"', "`", "\\", "/*", "*/"),
    *("len", "index", "printf", "and", "é", "\udcff"),
]  # fmt: skip


@given(st.lists(st.sampled_from(WORDS), max_size=12).map("".join), st.booleans())
def test_any_action_renders_or_raises_a_template_error(action, is_lenient):
    with suppress(TemplateError):
        assert isinstance(render("{{" + action + "}}", {"a": [1]}, syntax=Syntax(is_lenient=is_lenient)), str)


@given(st.text().filter(lambda text: "{{" not in text))
def test_text_without_actions_is_unchanged(text):
    assert render(text) == text


@given(st.binary().map(from_bytes) | st.text())
@pytest.mark.smoke
def test_quoted_string_literal_renders_as_the_original_text(text):
    assert render("{{ " + quote(text) + " }}") == text


@given(st.floats(allow_nan=False, allow_infinity=False))
def test_formatted_float_round_trips(number):
    assert float(format_float(number)) == float(format_float(number, range(-400, 400))) == number


@given(
    st.lists(st.sampled_from([*"%%%vdsqxXcUefgtTp+-#0 .*12é", "[1]", "[9]", "["]), max_size=8).map("".join),
    st.lists(st.sampled_from([None, True, -5, 2**62, 1.5, float("inf"), 2j, "é", [1, None], {"a": "b"}]), max_size=3),
)
def test_printf_accepts_any_format_string(layout, values):
    assert sprintf("<" + layout, *values).startswith("<")


def test_function_arguments_are_checked_against_type_annotations():
    def repeat(count: int, *parts: str) -> str:
        return "".join(parts) * count

    assert render('{{ "b" | repeat 2 "a" }}', functions={"repeat": repeat}) == "abab"
    with pytest.raises(TemplateError, match="expected string; got int"):
        render("{{ 1 | repeat 2 }}", functions={"repeat": repeat})


def test_template_error_quotes_literals_and_redacts_computed_values():
    def reject(*values):
        raise FunctionError("{} and {}", *values)

    with pytest.raises(TemplateError, match=r"error calling reject: same and \[redacted\]$"):
        render('{{ reject "same" . }}', "SAME".lower(), {"reject": reject})


@pytest.mark.parametrize("text", ["{{" + " " * 500_000, '{{"' + "a" * 500_000, "{{/*" + "*" * 500_000], ids=len)
def test_unclosed_action_is_rejected_in_linear_time(text):
    with pytest.raises(TemplateError, match=r"unclosed|unterminated"):
        render(text)
