"""Parsing of MFA credentials from headers and payloads."""

import pytest

from strongroom_node.identity.mfa.factors import get_passcode, parse_headers, parse_payload
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize(
    ("headers", "factors"),
    [
        ([], {}),
        ([""], {}),
        (["phone:123456"], {"phone": ("123456",)}),
        (["duo"], {"duo": ()}),
        (["duo:"], {"duo": ()}),
        (["duo, phone:passcode=123456"], {"duo": (), "phone": ("passcode=123456",)}),
        (["phone:1", "phone:2"], {"phone": ("1", "2")}),
        ([":123456"], {}),
    ],
)
def test_mfa_headers_are_parsed_by_method(headers, factors):
    assert parse_headers(headers) == factors


def test_mfa_payload_must_map_methods_to_lists_of_strings():
    assert parse_payload({"a": ["123456"], "b": [""], "c": []}) == {"a": ("123456",), "b": (), "c": ()}
    for payload in ({"a": "123456"}, {"a": [1]}, {"a": None}):
        with pytest.raises(BadRequest, match="invalid mfa payload"):
            parse_payload(payload)


def test_multiple_passcodes_are_rejected():
    assert get_passcode(()) == ""
    assert get_passcode(("passcode=1",)) == get_passcode(("1",)) == "1"
    with pytest.raises(FactorRejected, match="multiple passcodes"):
        get_passcode(("1", "2"))
