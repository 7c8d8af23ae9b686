"""No template can take unbounded time or memory, whichever function it amplifies with."""

import random

import pytest
from support.suites.template_values import INPUTS, render

from strongroom_node.agent.template import TemplateError, parse_template
from strongroom_node.agent.template.functions import PURE_FUNCTIONS
from strongroom_node.agent.template.regex import Regex
from strongroom_node.gotemplate import EvaluationBudget, Evaluator, FunctionError, parse

MEBIBYTE = '(sprig_repeat 1048576 "a")'
LINES = '(sprig_repeat 1000 "a\\n")'
SHARED_LISTS = "{{ $l := sprig_dict }}{{ range 60 }}{{ $d := sprig_dict }}{{ $_ := sprig_set $d `a` $l }}{{ $_ := sprig_set $d `b` $l }}{{ $l = $d }}{{ end }}"
CYCLE = '{{ $d := sprig_dict }}{{ $_ := sprig_set $d "d" $d }}'
YAML_BOMB = "a0: &a0 [x]\\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 30}]\\n" for n in range(9))


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('{{ sprig_repeat 9223372036854775807 "a" }}', "larger than 16 MiB"),
        ("{{ sprig_until 9223372036854775807 }}", "larger than 16 MiB"),
        ("{{ sprig_randAlphaNum 9223372036854775807 }}", "more than 1,000,000 steps"),
        ('{{ indent 99999999999 "a" }}', "larger than 16 MiB"),
        (f"{{{{ indent 1000000 {LINES} }}}}", "larger than 16 MiB"),
        (f"{{{{ sprig_nindent 1000000 {LINES} }}}}", "larger than 16 MiB"),
        (f'{{{{ replaceAll "" {MEBIBYTE} {MEBIBYTE} }}}}', "larger than 16 MiB"),
        (f'{{{{ join {MEBIBYTE} (split "\\n" {LINES}) }}}}', "larger than 16 MiB"),
        ('{{ split "" (sprig_repeat 2000000 "a") }}', "larger than 16 MiB"),
        ('{{ printf "%9999999d" (sprig_until 1000) }}', "larger than 16 MiB"),
        (f'{{{{ printf (sprig_repeat 1000 "%[1]s") {MEBIBYTE} }}}}', "larger than 16 MiB"),
        (f'{{{{ regexReplaceAll "" {MEBIBYTE} {LINES} }}}}', "larger than 16 MiB"),
        ('{{ regexMatch "((a{1000}){1000}){1000}" "a" }}', "invalid repeat count"),
        ('{{ regexMatch (sprig_repeat 1000 "a{1000}") "a" }}', "expression too large"),
        ("{{ sprig_seq 9223372036854775807 }}", "larger than 16 MiB"),
        ("{{ sprig_untilStep 0 -9223372036854775807 -1 }}", "larger than 16 MiB"),
        (f"{{{{ sprig_wrapWith 1 {MEBIBYTE} {LINES} }}}}", "larger than 16 MiB"),
        ("{{ sprig_mulf" + " 1e300" * 9 + " }}", "too large"),
        (CYCLE + "{{ sprig_deepCopy $d }}", "nested more than 100"),
        (f"{{{{ $s := {MEBIBYTE} }}}}{{{{ range 17 }}}}{{{{ $s }}}}{{{{ end }}}}", "output is larger than 16 MiB"),
        (f"{{{{ $s := {MEBIBYTE} }}}}{{{{ range 99 }}}}{{{{ $s = slice $s 1 }}}}{{{{ end }}}}", "1,000,000 steps"),
        ('{{ $s := "a" }}{{ range 99 }}{{ $s = print $s $s }}{{ end }}', "larger than 16 MiB|1,000,000 steps"),
        (f"{{{{ $s := {MEBIBYTE} }}}}{{{{ range 9999 }}}}{{{{ len $s }}}}{{{{ end }}}}", "1,000,000 steps"),
        (
            f'{{{{ define "a" }}}}{{{{ . }}}}{{{{ executeTemplate "a" . }}}}{{{{ end }}}}{{{{ template "a" {MEBIBYTE} }}}}',
            "steps",
        ),
        (SHARED_LISTS + "{{ toJSON $l }}", "larger than 16 MiB"),
        (CYCLE + "{{ $d }}", "nested more than 100"),
        (CYCLE + "{{ toYAML $d }}", "nested more than 100"),
        (f'{{{{ parseYAML "{YAML_BOMB}" }}}}', "larger than 16 MiB"),
        ('{{ parseYAML (sprig_repeat 200 "[") }}', "nested more than 100"),
        (
            '{{ parseYAML (sprig_repeat 100000 "[") }}',
            "nested more than 100|invalid syntax",
        ),  # newer LibYAML's own limit
        ('{{ parseJSON (sprig_repeat 100000 "[") }}', "nested too deeply"),
        ('{{ sprig_dict (sprig_repeat 100000 "a/") 1 | explodeMap }}', "nested more than 100"),
        ('{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}', r"maximum template depth \(100\)"),
        ('{{ define "a" }}{{ executeTemplate "a" }}{{ end }}{{ template "a" }}', r"maximum template depth \(100\)"),
        ("{{ " + "(" * 101, "nested more than 100"),
        ("{{ if 1 }}" * 101, "nested more than 100"),
        ("é" * (1 << 19) + "a", "template is larger than 1 MiB"),
    ],
    ids=lambda value: value[:50],
)
def test_template_output_amplification_is_limited(text, reason):
    with pytest.raises(TemplateError, match=reason):
        render(text)


def test_maximally_nested_template_prints_a_maximally_nested_value():
    value = '{{ $v := print (sprig_repeat 99 `{"a":`) 1 (sprig_repeat 99 "}") | parseJSON }}'
    calls = "print $v (toJSON $v) (toYAML $v) (toTOML $v) (spew_sdump $v) (printf `%#v` $v)"
    assert render(value + "{{ " + "print (" * 99 + calls + ")" * 99 + " }}").count(b"map[a:") == 99


@pytest.mark.parametrize(
    "text", ["{{ range loop 9223372036854775807 }}{{ end }}", "{{ range 99 }}" * 9 + "{{ end }}" * 9]
)
def test_every_loop_iteration_counts_against_the_step_budget(text):
    with pytest.raises(TemplateError, match="more than 1,000 steps"):
        Evaluator(parse(text, PURE_FUNCTIONS), PURE_FUNCTIONS, EvaluationBudget(1000)).render()


def test_regular_expression_runs_in_linear_time_and_counts_against_the_budget():
    assert Regex("^(a+)+$", EvaluationBudget(20_000)).matches("a" * 1000 + "!") is False
    with pytest.raises(FunctionError, match="more than 20,000 steps"):
        Regex("^(a+)+$", EvaluationBudget(20_000)).matches("a" * 1_000_000 + "!")


def test_regex_searches_that_each_scan_the_entire_text_exhaust_the_step_budget():
    text = "".join(random.Random(0).choices("ab", k=5000))
    with pytest.raises(FunctionError, match="more than 20,000 steps"):
        Regex("[ab]*a[ab]{200}c|[ab]", EvaluationBudget(20_000)).replace_all(text, "")


@pytest.mark.parametrize(
    ("text", "output"),
    [
        ('{{ sprig_repeat 8000 (printf "%255s\\n" "") | regexReplaceAll "\\n" "" | len }}', b"2040000"),
        (
            r'{{ range 200 }}{{ if not (regexMatch `^[\pL\pN]{1,64}$` "anordinarynameof26letters0") }}x{{ end }}{{ end }}',
            b"",
        ),
    ],
)
def test_cheap_regex_searches_are_not_charged_their_worst_case_cost(text, output):
    assert render(text) == output


@pytest.mark.parametrize(
    ("pattern", "text", "output"),
    [(r"\B", "a€b", "a€b"), (r"\B", "€€", "<>€<>€<>"), ("(é)|(x)", "€é€x", "€<é>€<>"), ("é(.)", "é\udcff", "<\udcff>")],
)
def test_regex_matches_do_not_split_a_multibyte_character(pattern, text, output):
    assert Regex(pattern, EvaluationBudget()).replace_all(text, "<$1>") == output


@pytest.mark.integration
def test_a_loop_cannot_create_unlimited_dependencies():
    result = parse_template("{{ range 99999 }}{{ secret (print .) }}{{ end }}").evaluate({}, INPUTS)
    assert len(result.missing) == 10_000
