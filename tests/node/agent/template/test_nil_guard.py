"""A template fails instead of publishing a missing key, and can still test for one."""

from dataclasses import replace

import pytest
from support.suites.template_values import INPUTS, build_secret, render, render_or_fail

from strongroom_node.agent.template import FileContents, SecretRead, SecretWrite, TemplateError, parse_template
from strongroom_node.agent.template.functions import PURE_FUNCTIONS, STATEFUL_FUNCTIONS
from strongroom_node.agent.template.nil_guard import NIL_GUARD
from strongroom_node.gotemplate.signatures import read_signature

VALUES = {
    SecretRead("a"): replace(build_secret(user="MARKED", null=None, list=[None]), is_kv=True),
    SecretRead("aws"): build_secret(access_key="a", security_token=None),
    SecretRead("nested"): build_secret(data={"password": None}),
}


def wrap(body):
    definitions = '{{ define "print" }}{{ . }}{{ end }}{{ define "test" }}{{ or .key "none" }}{{ end }}'
    return definitions + '{{ with $d := (secret "a").Data }}' + body + "{{ end }}"


@pytest.mark.parametrize("source", [".password", '(index . "password")'])
@pytest.mark.parametrize(
    "body",
    [
        "{{ KEY }}",
        *(f"{{{{ KEY | {name} }}}}" for name in ("urlquery", "html", "js", "print", "println", "toJSON", "toYAML")),
        *(f"{{{{ KEY | sprig_{name} }}}}" for name in ("quote", "squote", "toString", "toJson", "int", "cat")),
        '{{ printf "%s:%s" .user KEY }}',
        '{{ KEY | sprig_join "," }}',
        '{{ KEY | print | sprig_default "none" }}',
        '{{ KEY | print | split "," | join "+" }}',
        '{{ KEY | print | split "," | sprig_first }}',
        '{{ range KEY | print | split "," }}{{ . }}{{ end }}',
        '{{ (print KEY | sprig_split ",")._0 }}',
        '{{ (sprig_toDate "2006" (print KEY)).Year }}',
        '{{ scratch.Set "a" (print KEY) }}{{ scratch.Get "a" }}',
        "{{ sprig_dict KEY .user | toJSON }}",
        "{{ sprig_coalesce KEY .other | toJSON }}",
        '{{ sprig_coalesce "" KEY | sprig_quote }}',
        '{{ range (secret "aws").Data }}{{ print . (index $d "password") }}{{ end }}',
        '{{ if writeToFile "file" "" "" "0600" (printf "pw=%v" KEY) }}{{ end }}',
        '{{ $_ := secret "b" (printf "password=%s" (executeTemplate "print" KEY)) }}',
        *(
            f"{{{{ if {name} (print KEY) }}}}{{{{ end }}}}"
            for name in ("secret", "secrets", "pkiCert", "file", "plugin")
        ),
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
        '{{ sprig_coalesce .null "" }}',
        '{{ template "print" }}',
        "{{ .null | sprig_quote }}",
        "{{ range $key, $value := . }}{{ $key }}={{ $value }}{{ end }}",
        "{{ range .list }}{{ . }}{{ end }}",
        '{{ range (secret "nested").Data.data }}{{ . }}{{ end }}',
        '{{ (secret "aws").Data.security_token }}',
        '{{ range (secret "aws").Data }}{{ print . $d.null }}{{ end }}',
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
        ("{{ .null | toYAML }}", "null"),
        (
            '{{ range $k, $v := (secret "aws").Data }}{{ $k }}: {{ $v }} {{ $v | urlquery }};{{ end }}',
            "access_key: a a;security_token: <no value> %3Cno+value%3E;",
        ),
        ("{{ .key | sprig_int | sprig_default 5432 }}", "5432"),
        ('{{ .key | sprig_join "," | sprig_default "none" }}', "none"),
        ("{{ range .key | sprig_toStrings }}{{ . }}{{ else }}none{{ end }}", "none"),
        ("{{ range sprig_int .key }}{{ . }}{{ else }}none{{ end }}", "none"),
        ('[{{ .key | join "," }}{{ .null | join "," }}]', "[]"),
        ('{{ $text := toJSON .key }}{{ if ne $text "null" }}{{ $text }}{{ end }}', ""),
        ('{{ sprig_ternary (print .key) "none" (sprig_hasKey . "key") }}', "none"),
        ('{{ $map := sprig_dict "a" (print .key) "b" 1 }}{{ $map.b }} {{ len $map }} {{ len $map.a }}', "1 2 5"),
        ('{{ index . (print .key) | sprig_default "none" }} {{ sprig_dig (print .key) "none" . }}', "none none"),
        ('{{ contains (sprig_int .key) (sprig_list 0) }} {{ in (print .key) "nil" }}', "true true"),
        ("{{ sprig_has 0 (sprig_list (sprig_int .key)) }} {{ sprig_slice (sprig_list 1) .key }}", "true [1]"),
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


@pytest.mark.parametrize("use", ["", ' | print | writeToFile "file" "" "" "0600"', " | print | secret"])
def test_keys_of_files_that_are_not_read_yet_do_not_stop_the_discovery(use):
    template = parse_template("".join(f'{{{{ (file "{name}" | parseJSON).key{use} }}}}' for name in "abc"))
    assert template.evaluate({}, INPUTS).missing == tuple(FileContents(name, "") for name in "abc")


def test_write_waits_for_an_earlier_write_whose_response_it_formats():
    template = parse_template('{{ secret "b" (printf "key=%v" (secret "a" "x=1").Data.key) }}{{ secret "c" "x=1" }}')
    assert template.evaluate({}, INPUTS).missing == tuple(SecretWrite(path, (("x", "1"),)) for path in "ac")


def test_values_that_are_computed_from_a_missing_key_count_towards_the_limits():
    body = '{{ $text := print .key (sprig_repeat 1000000 "a") }}{{ sprig_list' + " $text" * 20 + " | len }}"
    with pytest.raises(TemplateError, match="larger than 16 MiB"):
        render(wrap(body), VALUES)


def test_no_function_searches_a_collection_for_marks_without_paying_for_its_size():
    functions = PURE_FUNCTIONS | STATEFUL_FUNCTIONS
    names = {name for name, function in functions.items() if read_signature(function).is_collection_size_ignored}
    assert names - set(NIL_GUARD.passing_functions) == {"scratch"}  # which has no arguments
