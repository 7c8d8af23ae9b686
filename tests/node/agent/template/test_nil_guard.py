"""A template fails instead of publishing a missing key, and can still test for one."""

import pytest
from support.suites.template_values import INPUTS, build_secret, render, render_or_fail

from strongroom_node.agent.template import SecretRead, TemplateError, parse_template

VALUES = {SecretRead("a"): build_secret(user="MARKED", null=None, list=[None])}


def wrap(body):
    definitions = '{{ define "print" }}{{ . }}{{ end }}{{ define "test" }}{{ or .key "none" }}{{ end }}'
    return definitions + '{{ with (secret "a").Data }}' + body + "{{ end }}"


@pytest.mark.parametrize("source", [".password", '(index . "password")'])
@pytest.mark.parametrize(
    "body",
    [
        "{{ KEY }}",
        *(f"{{{{ KEY | {name} }}}}" for name in ("urlquery", "html", "js", "print", "println", "toJSON", "toYAML")),
        *(f"{{{{ KEY | sprig_{name} }}}}" for name in ("quote", "squote", "toString", "toJson", "int", "cat")),
        '{{ printf "%s:%s" .user KEY }}',
        '{{ KEY | join "," }}',
        "{{ $key := KEY }}{{ .user }}{{ $key }}",
        "{{ $key := KEY }}{{ $key.field }}",
        "{{ and .user KEY }}",
        "{{ .null | sprig_default KEY | toJSON }}",
        '{{ sprig_dict "a" (sprig_list KEY) | toJSON }}',
        '{{ sprig_list .user KEY | sprig_join ":" }}',
        "{{ sprig_list KEY }}",
        "{{ range sprig_list KEY }}{{ . }}{{ end }}",
        '{{ scratch.Set "a" KEY }}{{ scratch.Get "a" | sprig_quote }}',
        '{{ template "print" KEY }}',
        '{{ executeTemplate "print" KEY | toUpper }}',
        "{{ if .user }}{{ print KEY }}{{ end }}",
        "{{ if $text := print KEY }}{{ $text }}{{ end }}",
        "{{ with print KEY }}{{ . }}{{ end }}",
        '{{ print KEY | writeToFile "file" "" "" "0600" }}',
        '{{ secret "b" (printf "password=%s" KEY) }}',
    ],
)
def test_formatting_a_missing_key_fails_and_names_it(body, source):
    text = wrap(body.replace("KEY", source))
    with pytest.raises(TemplateError, match=r'no entry for key "password"; .*error_on_missing_key = false') as raised:
        render(text, VALUES)
    assert "MARKED" not in str(raised.value)
    assert isinstance(render_or_fail(text, VALUES, error_on_missing_key=False), bytes)


@pytest.mark.parametrize("setting", [None, True])
@pytest.mark.parametrize(
    "body",
    [
        "{{ .null }}",
        "{{ .null | urlquery }}",
        '{{ printf "%s" (index . "null") }}',
        "{{ index .list 0 }}",
        "{{ $key := .null }}{{ $key }}",
        '{{ sprig_coalesce (index . "a") (index . "b") }}',
        '{{ template "print" }}',
    ],
)
def test_printing_another_nil_fails(body, setting):
    with pytest.raises(TemplateError, match="the value is nil; "):
        render(wrap(body), VALUES, error_on_missing_key=setting)


@pytest.mark.parametrize(
    ("body", "output"),
    [
        ("{{ if .key }}{{ .key }}{{ else }}none{{ end }}", "none"),
        ("{{ with .key }}{{ . }}{{ else }}none{{ end }}", "none"),
        ("{{ range .key }}{{ . }}{{ else }}none{{ end }}", "none"),
        ('{{ or .key (index . "key") "none" }}', "none"),
        ('{{ .key | sprig_default "none" | urlquery }}', "none"),
        ('{{ sprig_coalesce .key "none" }}', "none"),
        ('{{ sprig_ternary .key "none" (sprig_hasKey . "key") }}', "none"),
        ('{{ $key := .key }}{{ or $key.field "none" }}', "none"),
        ('{{ template "test" (sprig_dict "key" .key) }}{{ executeTemplate "test" .key }}', "nonenone"),
        ('{{ sprig_list .key "none" | sprig_compact | sprig_join "," }}', "none"),
        ('{{ sprig_without (sprig_list .key "none") nil }}', "[none]"),
        ('{{ sprig_merge (sprig_dict) (sprig_dict "key" .key) | toJSON }}', "{}"),
        ('{{ not .key }} {{ eq .key "a" }} {{ ne .key nil }} {{ sprig_empty .key }}', "true false false true"),
        ('{{ sprig_has "a" .key }} {{ in .key "a" }} {{ sprig_kindOf .key }}', "false false invalid"),
        ("{{ .key | sprig_keys }}", "[]"),
        ("{{ if eq (sprig_int .key) 0 }}zero{{ end }}{{ if sprig_quote .key }}quoted{{ end }}", "zero"),
        ("{{ .key | sprig_default nil | toJSON }}", "null"),
        ('{{ .null | toJSON }} {{ index . "null" | toJSON }} {{ .list }}', "null null [<nil>]"),
        ('{{ range $key, $value := sprig_pick . "null" }}{{ $key }}: {{ $value }}{{ end }}', "null: <no value>"),
    ],
)
def test_optional_key_and_null_render_as_in_go(body, output):
    for setting in (None, False):
        assert render(wrap(body), VALUES, error_on_missing_key=setting).decode() == output


def test_missing_index_fails_with_error_on_missing_key_and_a_computed_key_is_redacted():
    for body in ("{{ index . .user }}", "{{ .user | index . }}", '{{ .user | index (sprig_dict "a" .) "a" }}'):
        with pytest.raises(TemplateError, match=r"no entry for key \[redacted\]"):
            render(wrap(body), VALUES, error_on_missing_key=True)


def test_key_outside_the_data_of_kv_version_2_gets_a_hint():
    with pytest.raises(TemplateError, match=r'"password"; on KV version 2, the keys are in \.Data\.data$'):
        render('{{ (secret "secret/app").Data.password }}')


def test_all_secrets_are_discovered_in_one_evaluation_although_they_are_printed():
    template = parse_template('{{ (secret "a").Data.x }}{{ (secret "b").Data.x | urlquery }}{{ secret "c" }}')
    assert template.evaluate({}, INPUTS).missing == tuple(map(SecretRead, "abc"))
