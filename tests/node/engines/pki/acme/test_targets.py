"""Addresses that challenge validation may connect to. These tests open no connections."""

import pytest

from strongroom_node.engines.pki.acme.targets import is_allowed_validation_target


@pytest.mark.parametrize(
    "address",
    [
        "127.0.0.1", "127.8.8.8", "::1", "0.0.0.0", "0.1.2.3", "::", "169.254.169.254", "fe80::1", "fe80::1%eth0",
        "224.0.0.1", "ff02::1", "240.0.0.1", "255.255.255.255", "::ffff:127.0.0.1", "::ffff:169.254.169.254",
        "64:ff9b::7f00:1", "64:ff9b::a9fe:a9fe", "2002:7f00:1::", "::127.0.0.1", "fd00:ec2::254", "100.100.100.200",
        "168.63.129.16", "192.0.0.192", "localhost", "", "127.1",
    ],
)  # fmt: skip
def test_loopback_link_local_and_metadata_addresses_are_rejected(address):
    assert not is_allowed_validation_target(address, ())
    assert not is_allowed_validation_target(address, ("10.0.0.0/8",))


@pytest.mark.parametrize("address", ["10.0.0.1", "192.168.1.1", "172.16.0.1", "8.8.8.8", "fd12::1", "2001:4860::8888"])
def test_private_and_public_addresses_are_allowed(address):
    assert is_allowed_validation_target(address, ())
    assert is_allowed_validation_target(address, ("127.0.0.0/8",))


def test_validation_cidrs_allow_only_the_listed_range():
    assert is_allowed_validation_target("127.0.0.1", ("127.0.0.0/8",))
    assert not is_allowed_validation_target("::1", ("127.0.0.0/8",))
    assert not is_allowed_validation_target("169.254.169.254", ("127.0.0.0/8",))


def test_permitted_and_excluded_ip_ranges_never_widen_the_allowed_targets():
    assert not is_allowed_validation_target("169.254.169.254", (), permitted=("0.0.0.0/0",))
    assert not is_allowed_validation_target("10.0.0.1", ("10.0.0.0/8",), permitted=("192.0.2.0/24",))
    for address in ("10.0.0.1", "::ffff:10.0.0.1", "64:ff9b::a00:1"):
        assert not is_allowed_validation_target(address, ("10.0.0.0/8",), excluded=("10.0.0.1",))
    assert is_allowed_validation_target("10.0.0.2", (), permitted=("10.0.0.0/8",), excluded=("10.0.0.1",))
