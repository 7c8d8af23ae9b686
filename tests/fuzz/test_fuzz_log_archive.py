import importlib.util
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

pytestmark = pytest.mark.integration

SPEC = importlib.util.spec_from_file_location("fuzz_log_archive", Path(__file__).with_name("fuzz_log_archive.py"))
TARGET = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(TARGET)

PATCHES = (
    st.binary(max_size=12)
    | st.text("0123456789af-", min_size=1, max_size=3).map(str.encode)
    | st.sampled_from([b"\xdd\xff\xff\xff\xff", b"\xc6\xff\xff\xff\xff", b"\x91" * 2000, b"\xa1\xff"])
)
INPUTS = st.builds(
    lambda number, operation, offset, patch: bytes([number, operation]) + offset.to_bytes(2) + patch,
    st.integers(0, 11),
    st.sampled_from(TARGET.OPERATIONS),
    st.integers(0, 120) | st.integers(0, 6000),
    PATCHES,
)


@settings(max_examples=100, deadline=None)
@given(INPUTS)
def test_changed_archive_gives_the_exact_state_or_an_error(data):
    TARGET.one_input(data)


@pytest.mark.slow
@pytest.mark.sweep
@settings(max_examples=3000, deadline=None)
@given(INPUTS)
def test_changed_archive_gives_the_exact_state_or_an_error_in_a_long_run(data):
    TARGET.one_input(data)
