"""LDAP connections to a real directory, and to servers that violate the protocol."""

import ssl
from urllib.parse import urlsplit

import pytest
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, BASE, PEOPLE

from strongroom_node.sdk.ldap import connection as module
from strongroom_node.sdk.ldap.ber import OCTETS, SEQUENCE, SET, encode_element, encode_integer
from strongroom_node.sdk.ldap.connection import (
    Connection,
    DirectoryDisconnected,
    DirectoryErrorResult,
    DirectoryFailed,
    Scope,
    Search,
)
from strongroom_node.sdk.ldap.filters import encode

from .conftest import close_and_wait, message, success

ANN = f"cn=ann,{PEOPLE}"


@pytest.fixture
async def connection(slapd):
    connection = await Connection.open("127.0.0.1", urlsplit(slapd.url).port, None, 10)
    yield connection
    await close_and_wait(connection)


def build_search(text, *attributes, **overrides):
    return Search(**{"base": BASE, "filter": encode(text), "attributes": attributes or ["cn"], **overrides})


async def test_bind_and_search_return_entries_or_result_codes(connection):
    await connection.bind(ANN, "ann-pw")
    (user,) = await connection.search(build_search("(uid=ann.uid)", "CN", "mail"))
    assert user.dn == ANN
    assert (user.texts("cn"), user.texts("MAIL"), user.texts("sn")) == (["ann"], ["ann@example.org"], [])
    assert not await connection.search(build_search("(cn=nobody)"))
    (base,) = await connection.search(build_search("(objectClass=*)", scope=Scope.BASE))
    assert base.dn == BASE
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.bind(ANN, "wrong")
    assert raised.value.code == 49
    with pytest.raises(DirectoryErrorResult):
        await connection.search(build_search("(cn=a)", base="dc=elsewhere"))
    await connection.bind_anonymously()
    assert await connection.search(build_search("(cn=ann)"))


async def test_an_empty_password_is_never_sent(connection):
    """The directory would accept the bind, and treat it as anonymous."""
    for name, password in ((ANN, ""), ("", "x"), ("", "")):
        with pytest.raises(ValueError, match="name and a password"):
            await connection.bind(name, password)


async def test_paged_search_returns_all_entries_within_the_limits(connection, monkeypatch):
    search = build_search("(member=*)", page_size=7, base=f"ou=more,{BASE}")
    assert len({group.dn for group in await connection.search(search)}) == 30
    assert len(await connection.search(build_search("(member=*)", base=f"ou=more,{BASE}"))) == 30
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.search(build_search("(member=*)", entries_max=2))
    assert raised.value.code == 4
    monkeypatch.setattr(module, "ENTRIES_MAX", 8)
    with pytest.raises(DirectoryFailed, match="more than 8"):
        await connection.search(search)


def encode_entry(number, **attributes):
    """Encode a search response as Active Directory sends it: the entry and the result in one segment."""
    listed = (
        encode_element(
            SEQUENCE,
            encode_element(OCTETS, name.encode()),
            encode_element(SET, *(encode_element(OCTETS, b"%d" % v) for v in values)),
        )
        for name, values in attributes.items()
    )
    encoded = message(
        number, encode_element(0x64, encode_element(OCTETS, b"CN=Ann"), encode_element(SEQUENCE, *listed))
    )
    return encoded + message(number, success(0x65))


@pytest.mark.integration
async def test_ranged_attribute_is_read_completely(scripted, monkeypatch):
    """Active Directory returns 1500 at a time, as `memberOf;range=0-1499`."""
    responses = [
        encode_entry(1, **{"memberOf": [], "memberOf;range=0-1499": range(1500), "cn": [7]}),
        encode_entry(2, **{"memberOf;range=1500-2999": range(1500, 3000)}),
        encode_entry(3, **{"memberOf;range=3000-*": range(3000, 3001)}),
    ]
    async with scripted(*responses) as port:
        client = await Connection.open("127.0.0.1", port, None, 10)
        (user,) = await client.search(build_search("(cn=ann)", "memberOf", "cn"))
        await close_and_wait(client)
    assert user.texts("memberOf") == [str(number) for number in range(3001)]
    assert user.texts("cn") == ["7"]
    monkeypatch.setattr(module, "ENTRIES_MAX", 2000)
    async with scripted(*responses) as port:
        client = await Connection.open("127.0.0.1", port, None, 10)
        with pytest.raises(DirectoryFailed, match="more than 2000 values"):
            await client.search(build_search("(cn=ann)", "memberOf"))
        await close_and_wait(client)


@pytest.mark.guarantee(label="G38")
async def test_referrals_to_other_servers_are_not_followed(connection):
    entries = await connection.search(build_search("(|(ou=away)(ou=more))", "ou"))
    assert [entry.texts("ou") for entry in entries] == [["more"]]
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.search(build_search("(cn=*)", base=f"ou=away,ou=more,{BASE}"))
    assert raised.value.code == 10


async def test_password_can_be_changed_by_extended_operation_or_replace(slapd, connection):
    account = f"cn=svc2,ou=svc,{BASE}"
    await connection.bind(account, "svc2-pw")
    await connection.set_password(account, "another ß")
    await connection.bind(account, "another ß")
    with pytest.raises(DirectoryErrorResult):
        await connection.set_password(ANN, "x")
    await connection.bind(ADMIN, ADMIN_PASSWORD)
    await connection.replace(account, "userPassword", b"svc2-pw")
    await connection.bind(account, "svc2-pw")


@pytest.mark.parametrize("starts_tls", [True, False])
async def test_tls_requires_a_trusted_certificate(slapd, starts_tls):
    port = urlsplit(slapd.url if starts_tls else slapd.tls_url).port
    for context, works in (
        (ssl.create_default_context(cadata=slapd.ca_pem), True),
        (ssl.create_default_context(), False),
    ):
        if works:
            client = await Connection.open("127.0.0.1", port, context, 10, starts_tls=starts_tls)
            await client.bind(ANN, "ann-pw")
            assert await client.search(build_search("(cn=ann)"))
            await close_and_wait(client)
        else:
            with pytest.raises(ssl.SSLCertVerificationError):
                await Connection.open("127.0.0.1", port, context, 10, starts_tls=starts_tls)


async def test_plaintext_after_the_starttls_response_is_rejected(scripted):
    """Otherwise an on-path attacker could inject the response to the first bind."""
    async with scripted(message(1, success(0x78)) + message(2, success(0x61)), waits=True) as port:
        with pytest.raises(DirectoryFailed, match="unexpected data after"):
            await Connection.open("127.0.0.1", port, ssl.create_default_context(), 5, starts_tls=True)


@pytest.mark.parametrize(
    "response",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
        b"\x30\x80",
        b"\x30\x84\x7f\xff\xff\xff",
        b"\x30\x00",
        message(1, success(0x65)),
        message(1, encode_element(0x61)),
        message(1, encode_element(0x61, encode_element(SEQUENCE))),
        message(1, b"\x61\x05abc"),
        message(7, success(0x61)),
        message(0, success(0x78)),
        b"",
    ],
)
async def test_malformed_response_fails_the_bind(scripted, response):
    async with scripted(response) as port:
        client = await Connection.open("127.0.0.1", port, None, 5)
        with pytest.raises(DirectoryFailed):
            await client.bind("cn=a", "b")
        await close_and_wait(client)


async def test_unresponsive_server_times_out(scripted):
    async with scripted(waits=True) as port:
        client = await Connection.open("127.0.0.1", port, None, 0.05)
        with pytest.raises(DirectoryFailed, match="timed out"):
            await client.bind("cn=a", "b")
        await close_and_wait(client)


async def test_closed_connection_raises_directory_disconnected(scripted):
    async with scripted(message(1, success(0x61))) as port:
        client = await Connection.open("127.0.0.1", port, None, 5)
        await client.bind("cn=a", "b")
        with pytest.raises(DirectoryDisconnected):
            await client.bind("cn=a", "b")
        assert not client.is_open
        await close_and_wait(client)


def test_integer_with_the_high_bit_set_gets_a_leading_zero():
    assert encode_integer(128) == b"\x02\x02\x00\x80"
