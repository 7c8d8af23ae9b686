import pytest

from strongroom_node.config import values
from strongroom_node.hcl import HCLError, parse


def read(reader, text):
    return reader("it", parse(f"it = {text}").find("it"))


@pytest.mark.parametrize(
    ("reader", "text", "expected"),
    [
        (values.read_boolean, "true", True),
        (values.read_boolean, '"1"', True),
        (values.read_boolean, "0", False),
        (values.read_boolean, '"False"', False),
        (values.read_boolean, '""', False),
        (values.read_integer, "-5", -5),
        (values.read_integer, '" 12 "', 12),
        (values.read_size, '"10mib"', 10 << 20),
        (values.read_size, '"1 kB"', 1000),
        (values.read_duration, '"5d"', 432_000.0),
        (values.read_duration, "90", 90.0),
        (values.read_duration, '"1h30m"', 5400.0),
        (values.read_strings, '"a, b ,,c"', ("a", "b", "c")),
        (values.read_strings, '["a", 1]', ("a", "1")),
        (values.read_file_mode, '"0640"', 0o640),
        (values.read_file_mode, "660", 0o660),
        (values.read_file_mode, '"0o600"', 0o600),
        (values.read_string, "5", "5"),
        (values.read_string, "true", "true"),
        (values.read_mapping, "{ a = 1 }", {"a": 1}),
    ],
)
def test_valid_value_is_converted(reader, text, expected):
    assert read(reader, text) == expected


@pytest.mark.parametrize(
    ("reader", "text"),
    [
        (values.read_boolean, '"maybe"'),
        (values.read_boolean, "2"),
        (values.read_boolean, "[]"),
        (values.read_integer, "1.5"),
        (values.read_integer, "true"),
        (values.read_integer, '"' + "9" * 40 + '"'),
        (values.read_size, '"10 parsecs"'),
        (values.read_duration, "true"),
        (values.read_duration, '"soon"'),
        (values.read_duration, "-1"),
        (values.read_strings, "[[]]"),
        (values.read_strings, "{}"),
        (values.read_networks, '"10.0.0.0/99"'),
        (values.read_file_mode, '"9"'),
        (values.read_file_mode, '"1234567"'),
        (values.read_string, "[]"),
        (values.read_mapping, "5"),
        (values.read_response_headers, '{ "700" = { "X" = "y" } }'),
        (values.read_response_headers, '{ "200" = { "X y" = "z" } }'),
        (values.read_response_headers, '{ "200" = { "X" = "a\\r\\nSet-Cookie: b" } }'),
        (values.read_response_headers, '{ "200" = 5 }'),
    ],
)
def test_invalid_value_is_rejected_with_its_position(reader, text):
    with pytest.raises(HCLError, match=r"^At 1:"):
        read(reader, text)
