import json

import pytest
from support.samples.self_init import ADMINISTRATOR, ENVIRONMENT, PASSWORD

from strongroom_node.config.initialize.sources import convert_value
from strongroom_node.config.load import load_config
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import build_dev_config

READ = 'operation = "read"\npath = "sys/auth"'


def load_requests(tmp_path, text, name="server.hcl"):
    (tmp_path / name).write_text(text)
    loaded = load_config([tmp_path / name], ENVIRONMENT, build_dev_config())
    assert not [notice for notice in loaded.notices if "initialize" in notice.text]
    return loaded.config.initialize


def format_stanza(body):
    return f'initialize "a" {{\nrequest "b" {{\n{body}\n}}\n}}\n'


def test_initialize_requests_are_loaded_in_order_and_their_repr_omits_the_data(tmp_path):
    requests = load_requests(tmp_path, ADMINISTRATOR + format_stanza(f'{READ}\ndata {{ secret = "{PASSWORD}" }}'))
    assert [request.name for request in requests] == ["policy", "method", "admin", "b"]
    assert requests[-1].fields["data"] == {"secret": PASSWORD}
    assert PASSWORD not in repr(requests)


def test_json_and_hcl_initialize_stanzas_parse_to_the_same_requests(tmp_path):
    document = {"initialize": [{"a": {"request": [{"b": {"operation": "read", "path": "sys/auth"}}]}}]}
    assert load_requests(tmp_path, json.dumps(document), "server.json") == load_requests(tmp_path, format_stanza(READ))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('initialize "a" {}', r"1:1: initialize \"a\" has no request"),
        ('initialize "1a" {}', "1:1: initialize requires exactly one name"),
        (format_stanza(READ) * 2, r"7:1: initialize \"a\" is declared twice"),
        (format_stanza(f'{READ}\n}}\nrequest "b" {{\n{READ}'), r"6:1: request \"b\" is declared twice"),
        (format_stanza('operation = "read"'), "2:1: path is missing"),
        (format_stanza('operation = "post"\npath = "x"'), "3:1: operation must be one of create, update"),
        (format_stanza(f"{READ}\nallow_failur = true"), "5:1: unknown field allow_failur; did you mean allow_failure"),
        (format_stanza(f'{READ}\npath = "other"'), "5:1: path is set twice"),
        (format_stanza(f'{READ}\ndata = "x"'), "5:1: data: the value cannot be converted to map"),
        (format_stanza(f"{READ}\ndata = {{ a = 1, a = 2 }}"), r"5:\d+: a is set twice"),
        (format_stanza(f'{READ}\ntoken = {{ eval_source = "env" }}'), "5:9: eval_type is missing"),
        (format_stanza(f'{READ}\ntoken = {{ eval_source = "nv", eval_type = "any" }}'), "5:9: unknown eval_source"),
        (format_stanza(f'{READ}\ntoken = {{ eval_source = "env", eval_type = "any" }}'), "5:9: env_var is missing"),
        (
            format_stanza(
                f'{READ}\ntoken = {{ eval_source = "response", eval_type = "any", initialize_name = "a",'
                ' response_name = "b" }'
            ),
            '5:9: there is no earlier request "b"',
        ),
    ],
)
def test_invalid_stanza_is_rejected_with_its_location(tmp_path, text, message):
    with pytest.raises(ConfigInvalid, match=f"server.hcl:{message}"):
        load_requests(tmp_path, text)


@pytest.mark.parametrize(
    ("value", "type_name", "expected"),
    [
        ("0x10", "int", 16),
        ("010", "int", 8),
        ("", "int", 0),
        (True, "string", "1"),
        ("T", "bool", True),
        (2, "bool", True),
        ("1.5", "float64", 1.5),
    ],
)
def test_values_are_converted_as_in_openbao(value, type_name, expected):
    assert convert_value(value, type_name) == expected
