"""The output of each encoder decodes to the original value."""

import json
import tomllib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.agent.template.formats.json import encode_json
from strongroom_node.agent.template.formats.toml import encode_toml
from strongroom_node.agent.template.formats.yaml import encode_yaml, parse_yaml

KEYS = st.text(max_size=5).filter(lambda key: key != "<<")  # YAML reads that key as a merge, in Go too
SCALARS = st.booleans() | st.integers(-(2**63), 2**63 - 1) | st.text(max_size=12)
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner) | st.dictionaries(KEYS, inner), max_leaves=6)


@pytest.mark.integration
@given(st.dictionaries(KEYS, VALUES, max_size=3))
def test_every_format_round_trips(document):
    assert json.loads(encode_json(document, "  ", escape_html=True)) == document
    assert tomllib.loads(encode_toml(document)) == document
    assert parse_yaml(encode_yaml(document)) == document
