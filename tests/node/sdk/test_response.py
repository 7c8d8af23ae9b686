"""The warning of a response without a body."""

import pytest

from strongroom_node.sdk.response import WARNING_HEADER, build_warning_response


@pytest.mark.parametrize(
    ("text", "header"),
    [('the role\'s "name"', 'the role\'s "name"'), ("a\r\nb\0\x7f", r"a\r\nb\x00\x7f"), ("é\ud800", r"\xe9\ud800")],
)
def test_warning_header_escapes_control_and_non_ascii_characters_but_not_quotes(text, header):
    assert build_warning_response(text).headers == {WARNING_HEADER: header}
