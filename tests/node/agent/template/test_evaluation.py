"""Evaluation reports dependencies and file writes, and performs no I/O."""

import pytest
from support.suites.template_values import INPUTS, build_secret, render

from strongroom_node.agent.template import (
    FileWrite,
    PluginOutput,
    SecretList,
    SecretRead,
    SecretWrite,
    TemplateError,
    TemplateOptions,
    parse_secret,
    parse_template,
)


def test_nested_dependencies_are_discovered_over_successive_evaluations():
    template = parse_template(
        '{{ range secrets "kv/" }}{{ with secret (printf "kv/%s?version=2" .) }}{{ .Data.v }},{{ end }}{{ end }}'
    )
    values = {}
    assert template.evaluate(values, INPUTS).missing == (SecretList("kv"),)
    values[SecretList("kv")] = ["b", "a"]
    reads = tuple(SecretRead(f"kv/{name}", (("version", "2"),)) for name in "ab")
    assert template.evaluate(values, INPUTS).missing == reads
    values.update(zip(reads, (build_secret(v=10**30), build_secret(v="é")), strict=True))
    result = template.evaluate(values, INPUTS)
    assert (result.output.decode(), result.missing) == (f"{10**30},é,", ())
    assert result.used == (SecretList("kv"), *reads)


def test_write_dependency_is_identified_by_its_arguments_and_hides_them_in_repr():
    template = parse_template('{{ secret "a/b" "y=hunter2" "x=1" }}{{ secret "/a/b/" " x = 1" "y=hunter2" }}')
    (write,) = template.evaluate({}, INPUTS).missing
    assert write == SecretWrite("a/b", (("x", "1"), ("y", "hunter2")))
    assert "hunter2" not in f"{write} {write!r}"


def test_files_are_written_only_after_a_complete_evaluation():
    template = parse_template('{{ (secret "a").Data.v | writeToFile "f" "" "adm" "0640" "append,newline" }}done')
    incomplete = template.evaluate({}, INPUTS)
    assert (incomplete.output, incomplete.writes, incomplete.missing) == (b"", (), (SecretRead("a"),))
    complete = template.evaluate({SecretRead("a"): build_secret(v="x")}, INPUTS)
    assert (complete.output, complete.writes) == (b"done", (FileWrite("f", b"x\n", "", "adm", 0o640, append=True),))


def test_template_error_reports_file_name_position_and_dependencies():
    template = parse_template('one\n{{ with secret "a" }}{{ .Data.x.y }}{{ end }}', TemplateOptions(name="app.tpl"))
    with pytest.raises(TemplateError) as raised:
        template.evaluate({SecretRead("a"): build_secret(v=1)}, INPUTS)
    error = raised.value
    assert (error.name, error.line, error.column, error.dependencies) == ("app.tpl", 2, 29, (SecretRead("a"),))
    assert str(error) == 'template: app.tpl:2:29: executing "" at <.Data.x.y>: nil pointer evaluating interface {}.y'


def test_writes_and_plugins_wait_for_the_reads_that_may_supply_their_arguments():
    template = parse_template(
        '{{ $v := print (secret "a").Data.v }}{{ plugin "sign" $v }}{{ secret "b" (print "k=" $v) }}'
    )
    assert template.evaluate({}, INPUTS).missing == (SecretRead("a"),)
    values = {SecretRead("a"): build_secret(v="x")}
    assert template.evaluate(values, INPUTS).missing == (PluginOutput("sign", ("x",)), SecretWrite("b", (("k", "x"),)))


def test_template_that_mutates_a_secret_does_not_affect_later_evaluations():
    text = '{{ with secret "v1/app" }}{{ len .Data }}{{ $_ := sprig_set .Data "new" 1 }}{{ len .Data }}{{ end }}'
    assert render(text) == render(text) == b"34"


def test_time_and_random_functions_use_the_injected_inputs():
    text = '{{ timestamp }} {{ timestamp "unix" }} {{ sprig_now }} {{ sprig_randInt 5 9 }} {{ sprig_randAlphaNum 2 }}'
    assert render(text) == b"2026-01-03T03:04:05Z 1767409445 2026-01-03 03:04:05.25 +0000 UTC 8 99"


def test_template_preserves_bom_invalid_utf8_and_line_endings():
    source = b"\xef\xbb\xbfa\xff\r\n{{- 1\r\n}}\r\n"
    assert parse_template(source).evaluate({}, INPUTS).output == b"\xef\xbb\xbfa\xff1\r\n"


def test_wrapped_response_exposes_its_wrap_info_to_the_template():
    body = b'{"data": null, "wrap_info": {"token": "t", "ttl": 60, "creation_time": "2026-01-03T04:04:05.5+01:00"}}'
    text = (
        '{{ with secret "a" }}{{ .WrapInfo.Token }} {{ .WrapInfo.CreationTime | toJSON }} {{ toJSON .Data }}{{ end }}'
    )
    assert render(text, {SecretRead("a"): parse_secret(body)}) == b't "2026-01-03T03:04:05.5Z" null'


@pytest.mark.parametrize(
    "body", [b"<html>", b"[]", b'{"data": 1}', b'{"auth": "x"}', b'{"data": {"a": NaN}}', b"[" * 9999]
)
def test_a_malformed_response_is_rejected(body):
    with pytest.raises(ValueError):
        parse_secret(body)


def test_escaped_space_at_the_end_of_a_path_is_part_of_the_name():
    template = parse_template('{{ secret " kv//a%20 " }}')
    assert template.evaluate({}, INPUTS).missing == (SecretRead("kv/a "),)
