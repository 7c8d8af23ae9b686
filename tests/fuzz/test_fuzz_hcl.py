import importlib.util
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

pytestmark = pytest.mark.integration

SPEC = importlib.util.spec_from_file_location("fuzz_hcl", Path(__file__).with_name("fuzz_hcl.py"))
TARGET = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(TARGET)

TOKENS = st.sampled_from(
    [*'{}[]=,:" \n-1\\\0\u00e9', *('path "x" ', "${", "<<E\n", "<<-E\n", "E\n", "\r\n", "0x", "1e")]
)
WORDS = st.sampled_from(["1.5", "true", "null", "#c\n", "//c\n", "/*", "*/", "capabilities", '"read"', "{{", "}}"])


@settings(max_examples=500, deadline=None)
@given(st.lists(TOKENS | WORDS, max_size=40).map(lambda parts: "".join(parts).encode()))
@example(b'{"path": {"x": {"capabilities": null}}}')
@example(b'path "x" { capabilities = [null] }')
def test_parser_survives_random_token_sequences(data):
    TARGET.one_input(data)


@pytest.mark.guarantee(label="G62")
@settings(max_examples=200, deadline=None)
@given(st.binary(max_size=200))
def test_parser_survives_arbitrary_bytes(data):
    TARGET.one_input(data)
