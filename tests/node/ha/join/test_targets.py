"""Validation and resolution of join targets."""

import datetime as dt

import pytest
import trustme
from support.harness.connection_guard import disable_name_resolution

from strongroom_node.ha.join.queries import parse_auto_join
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.secret import SecretBytes


@pytest.mark.parametrize(
    "address",
    ["http://a:8200", "https://a", "https://10.0.0.1:1", "https://[::1]:8200", "http://a:8200/"],
)
def test_valid_url_is_accepted(address) -> None:
    assert JoinTarget(address).validate().api_address == address


@pytest.mark.parametrize(
    "address",
    ["", "a:8200", "ftp://a", "http://", "http://a:99999", "http://a:0", "http://a\n:1", "file:///etc", "http://[::1"],
)
def test_invalid_url_is_rejected(address) -> None:
    with pytest.raises(BadRequest):
        JoinTarget(address).validate()


def test_dns_discovery_string_is_parsed_and_validated() -> None:
    assert parse_auto_join("provider=dns name=vault.example") == ("vault.example", 0)
    assert parse_auto_join(" name=v  provider=dns port=99") == ("v", 99)
    for text in (
        "",
        "provider=aliyun tag_key=x",
        "provider=dns",
        "provider=dns name=a port=x",
        "provider=dns name=a port=99999",
        "provider=dns name=a port=00000099999",
        "provider=dns name=a other=1",
        "provider=dns name=",
    ):
        with pytest.raises(BadRequest):
            parse_auto_join(text)
    with pytest.raises(BadRequest, match="scheme"):
        JoinTarget(discovery="provider=dns name=a", scheme="ftp").validate()


async def test_dns_target_resolves_to_addresses(monkeypatch) -> None:
    target = JoinTarget(discovery="provider=dns name=localhost", scheme="http", port=8205).validate()
    assert "http://127.0.0.1:8205" in await target.resolve_addresses()
    assert await JoinTarget(discovery="provider=dns name=127.0.0.1 port=7").resolve_addresses() == [
        "https://127.0.0.1:7"
    ]
    assert await JoinTarget("http://a:1").resolve_addresses() == ["http://a:1"]
    disable_name_resolution(monkeypatch)
    with pytest.raises(OSError):
        await JoinTarget(discovery="provider=dns name=no-such-host.invalid").resolve_addresses()


def test_tls_certificates_and_key_are_validated() -> None:
    ca = trustme.CA()
    issued = ca.issue_cert("client.example", not_after=dt.datetime.now(dt.UTC) + dt.timedelta(days=1))
    key = SecretBytes(issued.private_key_pem.bytes())
    chain = b"".join(blob.bytes() for blob in issued.cert_chain_pems).decode()
    target = JoinTarget(
        "https://a", ca_certificate=ca.cert_pem.bytes().decode(), client_certificate=chain, client_key=key
    ).validate()
    assert target.create_tls_context().cert_store_stats()["x509_ca"] == 1
    assert "PRIVATE" not in repr(target)
    for invalid_target in (
        JoinTarget("https://a", ca_certificate="nonsense"),
        JoinTarget("https://a", client_certificate=chain),
        JoinTarget("https://a", client_key=key),
        JoinTarget("https://a", client_certificate=chain, client_key=SecretBytes(b"nonsense")),
    ):
        with pytest.raises(BadRequest):
            invalid_target.validate()
