import re

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.json_text import Number
from strongroom_node.cli.formats.yaml_format import dump_yaml
from strongroom_node.cli.output import format_yaml

# Plain scalars that are not strings in the core schema of YAML 1.2.2, section 10.3.2.
NOT_TEXT_IN_12 = re.compile(
    r"null|Null|NULL|~||true|True|TRUE|false|False|FALSE|[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+"
    r"|[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?(\.inf|\.Inf|\.INF)|\.nan|\.NaN|\.NAN"
)


@pytest.mark.parametrize("text", ["6E7", "1e5", "+.5e3", "0o17", "0x1F", "1_000", "1_0E2", "12:30", "2020-01-01", "y"])
def test_string_that_resembles_another_type_is_quoted(text: str) -> None:
    assert dump_yaml({"id": text}) == f'id: "{text}"\n'


@pytest.mark.parametrize("text", ["e7", "6E", "1.2.3", "hvs.abc", "web-3", "12ab"])
def test_unambiguous_string_is_not_quoted(text: str) -> None:
    assert dump_yaml({"id": text}) == f"id: {text}\n"


@pytest.mark.integration
@given(st.text(alphabet="0123456789eExobn_.+-:~ truflsayin\n#", max_size=8))
def test_any_string_round_trips(text: str) -> None:
    written = dump_yaml({"id": text})
    assert yaml.safe_load(written) == {"id": text}
    bare = written.removeprefix("id: ").rstrip("\n")
    assert bare != text or not NOT_TEXT_IN_12.fullmatch(bare)


def test_numbers_are_not_quoted() -> None:
    assert dump_yaml({"a": Number("1.10"), "b": Number("1E5")}) == "a: 1.10\nb: 100000.0\n"


texts = st.text() | st.text(alphabet="a \n\t\r\x00\x7f\x85\xa0\u2028\ufeff\uffff\U0001f511:-#'\"", max_size=6)
documents = st.recursive(
    st.none() | st.booleans() | st.integers() | texts,
    lambda children: st.lists(children, max_size=3) | st.dictionaries(texts, children, max_size=3),
    max_leaves=6,
)


@pytest.mark.integration
@given(documents)
def test_any_document_round_trips(document) -> None:
    assert yaml.safe_load(format_yaml(document) + "\n") == document


def test_undecodable_file_name_is_written_as_in_json() -> None:
    assert dump_yaml({"file": "a\udcff.hcl"}) == "file: a?.hcl\n"
