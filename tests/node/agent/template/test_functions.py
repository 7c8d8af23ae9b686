"""The functions, without a server. tests/compat/test_agent_templates.py compares their output with OpenBao's."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.samples.template_corpus import load_cases
from support.samples.template_generator import generate_damaged_template, generate_template
from support.suites.template_runs import normalize_error
from support.suites.template_values import build_secret, render, render_or_fail

from strongroom_node.agent.template import MissingValueError, SecretRead, TemplateError
from strongroom_node.agent.template.functions import FUNCTION_NAMES, PURE_FUNCTIONS, STATEFUL_FUNCTIONS
from strongroom_node.gotemplate import BUILTINS
from strongroom_node.gotemplate.signatures import read_signature

CASES = load_cases()


@pytest.mark.parametrize("case", [case for case in CASES if case.error], ids=lambda case: case.name)
def test_function_errors_match_the_reference_messages(case):
    assert normalize_error(str(render_or_fail(case.text, **case.settings))) == case.error


def test_the_corpus_calls_every_function():
    assert FUNCTION_NAMES - set(re.findall(r"\w+", " ".join(case.text for case in CASES))) == set()


def test_the_reference_page_lists_every_function():
    page = (Path(__file__).parents[4] / "docs/reference/templates.md").read_text()
    main, _, sprig = page.partition("### Addresses")[0].partition("### Sprig")
    assert {f"sprig_{name}" for name in re.findall(r" `(\w+)(?<!_)`", sprig)} == {
        name for name in FUNCTION_NAMES if name.startswith("sprig_")
    }
    assert {name for name in FUNCTION_NAMES if not name.startswith("sprig_")} <= set(re.findall(r"`(\w+)`", main))


@pytest.mark.parametrize(
    ("action", "output"),
    [
        ("eq .Data.int 42", "true"),
        ("lt 1 .Data.float", "true"),
        (".Data.int | add 1", "43"),
        (".Data.int | base64Encode", "NDI="),
        ('indent .Data.zero "a"', "a"),
        ("index .Data.strings .Data.zero", "x"),
        ('.Data.strings | join "+"', "x+y"),
        ('"1: a" | parseYAML | toJSON', '{"1":"a"}'),
        ('"\\xff" | toJSON', '"\\ufffd"'),
    ],
)
def test_expressions_that_fail_in_go_or_depend_on_the_go_version_are_rendered(action, output):
    assert render(f'{{{{ with secret "v1/types" }}}}{{{{ {action} }}}}{{{{ end }}}}').decode() == output


MARKER = "zq9zq9"
HOSTILE = [
    f"({MARKER}",
    f"{{{MARKER}: [",
    f"\\8{MARKER}",
    f"*{MARKER}",
    90909,
    [MARKER],
    {MARKER: MARKER, f"{MARKER}/a": 1},
]


def list_argument_counts(name):
    fixed, variadic, _ = read_signature(PURE_FUNCTIONS.get(name) or STATEFUL_FUNCTIONS[name])
    count = len(fixed) - (name in STATEFUL_FUNCTIONS)  # without `self`
    return (count + 1, count + 2) if variadic else (count,)


@pytest.mark.guarantee(label="G48")
@pytest.mark.integration
@pytest.mark.parametrize("value", HOSTILE, ids=range(len(HOSTILE)))
def test_no_error_contains_a_secret(value):
    calls = [f"{name}{' $v' * count}" for name in sorted(FUNCTION_NAMES) for count in list_argument_counts(name)]
    calls += ["range $v }}{{ end", "range $a, $b := sprig_int $v }}{{ end", "index `a` $v", "$v.Int64.x", "add $v `a`"]
    values = {SecretRead("a"): build_secret(v=value)}
    results = [render_or_fail(f'{{{{ $v := (secret "a").Data.v }}}}{{{{ {call} }}}}', values) for call in calls]
    errors = [result for result in results if isinstance(result, TemplateError)]
    assert len(errors) > 40
    assert [error for error in errors if re.search("zq|90909", f"{error} {error.__context__} {error.__cause__}")] == []


@pytest.mark.parametrize("name", sorted(FUNCTION_NAMES - BUILTINS.keys())[::20])
def test_denylisted_function_fails_only_when_called(name):
    assert render(f"{{{{ if 0 }}}}{{{{ {name} }}}}{{{{ end }}}}ok", function_denylist=[name]) == b"ok"
    assert "function is disabled" in str(render_or_fail(f"{{{{ {name} }}}}", function_denylist=[name]))


def test_function_denylist_supports_wildcards():
    assert "function is disabled" in str(render_or_fail('{{ sprig_env "A" }}', function_denylist=["sprig_*"]))
    assert render('{{ len "ab" }}', function_denylist=["*"]) == b"2"


@pytest.mark.integration
def test_generated_templates_render_or_raise_a_template_error():
    texts = [generate(seed) for seed in range(2500) for generate in (generate_template, generate_damaged_template)]
    outputs = {text: render_or_fail(text, error_on_missing_key=False) for text in texts}
    assert 2000 < sum(isinstance(outputs[text], bytes) for text in texts) < 4000
    guarded = {text: result for text in texts if not isinstance(result := render_or_fail(text), MissingValueError)}
    assert sum(isinstance(result, bytes) for result in guarded.values()) > 1000
    assert {text: str(result) for text, result in guarded.items()} == {text: str(outputs[text]) for text in guarded}


@pytest.mark.integration
def test_heavy_libraries_are_imported_on_first_use():
    program = (
        "import sys; from strongroom_node.agent.template import *; import strongroom_node.agent.template.local\n"
        "parse_template('{{ toJSON 1 }}{{ if 0 }}{{ toYAML 1 }}{{ end }}').evaluate({}, EvaluationInputs({}, 0, int))\n"
        "print(*sys.modules)"
    )
    modules = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert {"yaml", "re2", "bcrypt", "cryptography", "msgspec", "strongroom_storage", "strongroom_cluster"}.isdisjoint(
        modules
    )
