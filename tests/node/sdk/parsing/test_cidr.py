import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.cidr import CIDRS_MAX, is_address_allowed, is_within, parse_cidr_blocks, parse_cidrs


@pytest.mark.parametrize(
    ("address", "cidrs", "allowed"),
    [
        ("127.0.0.1", [], True),
        ("", [], True),
        ("10.1.2.9", ["10.1.2.0/24"], True),
        ("10.1.3.9", ["10.1.2.0/24"], False),
        ("10.1.2.9", ["10.1.2.77/24"], True),
        ("127.0.0.1", ["127.0.0.1"], True),
        ("127.0.0.2", ["127.0.0.1"], False),
        ("127.0.0.2", ["10.0.0.0/8", "127.0.0.0/8"], True),
        ("::ffff:10.1.2.9", ["10.1.2.0/24"], True),
        ("::ffff:10.1.3.9", ["10.1.2.0/24"], False),
        ("fe80::1%eth0", ["fe80::/10"], True),
        ("::1", ["127.0.0.0/8"], False),
        ("10.1.2.9", ["::/0"], False),
        ("", ["0.0.0.0/0"], False),
        ("@", ["0.0.0.0/0"], False),
        ("10.1.2.9.evil", ["10.1.2.0/24"], False),
        ("010.1.2.9", ["10.1.2.0/24"], False),
    ],
)
def test_address_is_allowed_only_within_the_cidrs(address, cidrs, allowed):
    assert is_address_allowed(address, cidrs) is allowed


def test_cidrs_are_normalized():
    cidrs = ["127.0.0.1/32", "10.0.0.0/8", "192.0.2.1", "::1/128", "2001:DB8::/32", " 10.0.0.0/8 "]
    assert parse_cidrs(cidrs) == ("127.0.0.1", "10.0.0.0/8", "192.0.2.1", "::1", "2001:db8::/32", "10.0.0.0/8")


@pytest.mark.parametrize(
    "text", ["", "x", "1.2.3", "1.2.3.4/33", "1.2.3.4/-1", "::/129", "/", "10.0.0.0/8/8", "0x7f.1"]
)
def test_malformed_cidr_is_rejected(text):
    with pytest.raises(BadRequest, match="error parsing address"):
        parse_cidrs([text])


@pytest.mark.integration
@given(st.ip_addresses().filter(lambda address: not getattr(address, "ipv4_mapped", None)), st.integers(0, 128))
def test_an_address_is_within_its_own_block(address, bits):
    bits = min(bits, address.max_prefixlen)
    blocks = parse_cidrs([f"{address}/{bits}"])
    assert is_address_allowed(str(address), blocks)
    other = ipaddress.ip_address(int(address) ^ 1 << address.max_prefixlen - 1)
    assert is_address_allowed(str(other), blocks) == (bits == 0)


def test_ipv4_mapped_address_matches_as_ipv4():
    assert is_address_allowed("::ffff:10.1.2.3", ("10.0.0.0/8",))
    assert not is_address_allowed("::ffff:11.1.2.3", ("10.0.0.0/8",))
    assert parse_cidrs(["::ffff:10.0.0.0/104", "::ffff:10.1.2.3"]) == ("10.0.0.0/8", "10.1.2.3")
    for invalid_address in ("", "@", "/run/socket", "10.1.2.3:80"):
        assert not is_address_allowed(invalid_address, ("0.0.0.0/0", "::/0"))


def test_ipv6_zone_is_ignored():
    assert parse_cidrs(["fe80::1%eth0", "fe80::1%eth0/64"]) == ("fe80::1", "fe80::1/64")
    assert is_address_allowed("fe80::1%eth1", parse_cidrs(["fe80::1%eth0"]))


def test_the_number_of_cidr_blocks_is_limited():
    with pytest.raises(BadRequest, match="more than"):
        parse_cidrs([f"10.0.{number // 256}.{number % 256}" for number in range(CIDRS_MAX + 1)])


@pytest.mark.parametrize(
    ("cidr", "outer", "within"),
    [
        ("10.1.0.0/16", [], True),
        ("10.1.0.0/16", ["192.0.2.1", "10.0.0.0/8"], True),
        ("10.0.0.0/8", ["10.0.0.0/8"], True),
        ("10.0.0.0/8", ["10.1.0.0/16", "10.0.0.0/16"], False),
        ("0.0.0.0/0", ["10.0.0.0/8"], False),
        ("10.0.0.1", ["10.0.0.1/32"], True),
        ("::/0", ["0.0.0.0/0"], False),
        ("::1", ["::/0"], True),
    ],
)
def test_is_within_requires_one_containing_block(cidr, outer, within):
    assert is_within(cidr, outer) is within


def test_single_address_parses_as_a_block():
    assert parse_cidr_blocks(["10.0.0.1", "10.0.0.0/8", "::1", "::ffff:10.0.0.2"]) == (
        "10.0.0.1/32",
        "10.0.0.0/8",
        "::1/128",
        "10.0.0.2/32",
    )
