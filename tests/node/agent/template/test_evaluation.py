"""Evaluation reports dependencies and file writes, and performs no I/O."""

import json

import pytest

from strongroom_node.agent.template import (
    FileWrite,
    Inputs,
    Options,
    SecretList,
    SecretRead,
    SecretWrite,
    TemplateError,
    parse_secret,
    parse_template,
)

INPUTS = Inputs({"STAGE": "prod"}, 1_767_409_445.25, lambda bound: bound - 1)


def secret(**data):
    return parse_secret(json.dumps({"data": data}).encode())


def test_dependencies_are_discovered_in_rounds():
    template = parse_template(
        '{{ range secrets "kv/" }}{{ with secret (printf "kv/%s?version=2" .) }}{{ .Data.v }},{{ end }}{{ end }}'
    )
    values = {}
    assert template.evaluate(values, INPUTS).missing == (SecretList("kv"),)
    values[SecretList("kv")] = ["b", "a"]
    reads = tuple(SecretRead(f"kv/{name}", (("version", "2"),)) for name in "ab")
    assert template.evaluate(values, INPUTS).missing == reads
    values.update(zip(reads, (secret(v=10**30), secret(v="é")), strict=True))
    result = template.evaluate(values, INPUTS)
    assert (result.output.decode(), result.missing) == (f"{10**30},é,", ())
    assert result.used == (SecretList("kv"), *reads)


def test_a_write_is_identified_by_its_arguments_and_never_shows_them():
    template = parse_template('{{ secret "a/b" "y=hunter2" "x=1" }}{{ secret "/a/b/" " x = 1" "y=hunter2" }}')
    (write,) = template.evaluate({}, INPUTS).missing
    assert write == SecretWrite("a/b", (("x", "1"), ("y", "hunter2")))
    assert "hunter2" not in f"{write} {write!r}"


def test_files_are_written_only_after_a_complete_evaluation():
    template = parse_template('{{ (secret "a").Data.v | writeToFile "f" "" "adm" "0640" "append,newline" }}done')
    incomplete = template.evaluate({}, INPUTS)
    assert (incomplete.output, incomplete.writes, incomplete.missing) == (b"", (), (SecretRead("a"),))
    complete = template.evaluate({SecretRead("a"): secret(v="x")}, INPUTS)
    assert (complete.output, complete.writes) == (b"done", (FileWrite("f", b"x\n", "", "adm", 0o640, append=True),))


def test_an_error_has_the_file_the_position_and_the_dependencies():
    template = parse_template('one\n{{ with secret "a" }}{{ .Data.x.y }}{{ end }}', Options(name="app.tpl"))
    with pytest.raises(TemplateError) as raised:
        template.evaluate({SecretRead("a"): secret(v=1)}, INPUTS)
    error = raised.value
    assert (error.name, error.line, error.column, error.used) == ("app.tpl", 2, 29, (SecretRead("a"),))
    assert str(error) == 'template: app.tpl:2:29: executing "" at <.Data.x.y>: nil pointer evaluating interface {}.y'
