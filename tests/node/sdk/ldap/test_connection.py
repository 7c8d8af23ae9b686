"""Conversations with a real directory, and with servers that misbehave."""

import ssl
from urllib.parse import urlsplit

import pytest
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, BASE, PEOPLE

from strongroom_node.sdk.ldap import connection as module
from strongroom_node.sdk.ldap.ber import OCTETS, SEQUENCE, SET, element, integer
from strongroom_node.sdk.ldap.connection import (
    Connection,
    DirectoryDisconnected,
    DirectoryErrorResult,
    DirectoryFailed,
    Scope,
    Search,
)
from strongroom_node.sdk.ldap.filters import encode

from .conftest import end, message, success

ANN = f"cn=ann,{PEOPLE}"


@pytest.fixture
async def connection(slapd):
    made = await Connection.open("127.0.0.1", urlsplit(slapd.url).port, None, 10)
    yield made
    await end(made)


def look_for(text, *attributes, **more):
    return Search(**{"base": BASE, "filter": encode(text), "attributes": attributes or ["cn"], **more})


async def test_binds_and_searches(connection):
    await connection.bind(ANN, "ann-pw")
    (found,) = await connection.search(look_for("(uid=ann.uid)", "CN", "mail"))
    assert found.dn == ANN
    assert (found.texts("cn"), found.texts("MAIL"), found.texts("sn")) == (["ann"], ["ann@example.org"], [])
    assert not await connection.search(look_for("(cn=nobody)"))
    (base,) = await connection.search(look_for("(objectClass=*)", scope=Scope.BASE))
    assert base.dn == BASE
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.bind(ANN, "wrong")
    assert raised.value.code == 49
    with pytest.raises(DirectoryErrorResult):
        await connection.search(look_for("(cn=a)", base="dc=elsewhere"))
    await connection.bind_anonymously()
    assert await connection.search(look_for("(cn=ann)"))


async def test_an_empty_password_is_never_sent(connection):
    """The directory would say yes, and mean nobody."""
    for name, password in ((ANN, ""), ("", "x"), ("", "")):
        with pytest.raises(ValueError, match="name and a password"):
            await connection.bind(name, password)


async def test_pages(connection, monkeypatch):
    wanted = look_for("(member=*)", page_size=7, base=f"ou=more,{BASE}")
    assert len({found.dn for found in await connection.search(wanted)}) == 30
    assert len(await connection.search(look_for("(member=*)", base=f"ou=more,{BASE}"))) == 30
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.search(look_for("(member=*)", entries_max=2))
    assert raised.value.code == 4
    monkeypatch.setattr(module, "ENTRIES_MAX", 8)
    with pytest.raises(DirectoryFailed, match="more than 8"):
        await connection.search(wanted)


def entry(number, **attributes):
    """An answer to a search, as Active Directory makes it: all in one datagram, success included."""
    listed = (
        element(SEQUENCE, element(OCTETS, name.encode()), element(SET, *(element(OCTETS, b"%d" % v) for v in values)))
        for name, values in attributes.items()
    )
    found = message(number, element(0x64, element(OCTETS, b"CN=Ann"), element(SEQUENCE, *listed)))
    return found + message(number, success(0x65))


@pytest.mark.integration
async def test_long_lists_of_values_are_read_to_their_end(scripted, monkeypatch):
    """Active Directory returns 1500 at a time, as `memberOf;range=0-1499`."""
    parts = [
        entry(1, **{"memberOf": [], "memberOf;range=0-1499": range(1500), "cn": [7]}),
        entry(2, **{"memberOf;range=1500-2999": range(1500, 3000)}),
        entry(3, **{"memberOf;range=3000-*": range(3000, 3001)}),
    ]
    async with scripted(*parts) as port:
        made = await Connection.open("127.0.0.1", port, None, 10)
        (found,) = await made.search(look_for("(cn=ann)", "memberOf", "cn"))
        await end(made)
    assert found.texts("memberOf") == [str(number) for number in range(3001)]
    assert found.texts("cn") == ["7"]
    monkeypatch.setattr(module, "ENTRIES_MAX", 2000)
    async with scripted(*parts) as port:
        made = await Connection.open("127.0.0.1", port, None, 10)
        with pytest.raises(DirectoryFailed, match="more than 2000 values"):
            await made.search(look_for("(cn=ann)", "memberOf"))
        await end(made)


async def test_references_to_other_servers_are_not_followed(connection):
    found = await connection.search(look_for("(|(ou=away)(ou=more))", "ou"))
    assert [entry.texts("ou") for entry in found] == [["more"]]
    with pytest.raises(DirectoryErrorResult) as raised:
        await connection.search(look_for("(cn=*)", base=f"ou=away,ou=more,{BASE}"))
    assert raised.value.code == 10


async def test_passwords_are_changed(slapd, connection):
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
async def test_tls(slapd, starts_tls):
    port = urlsplit(slapd.url if starts_tls else slapd.tls_url).port
    for context, works in (
        (ssl.create_default_context(cadata=slapd.ca), True),
        (ssl.create_default_context(), False),
    ):
        if works:
            made = await Connection.open("127.0.0.1", port, context, 10, starts_tls=starts_tls)
            await made.bind(ANN, "ann-pw")
            assert await made.search(look_for("(cn=ann)"))
            await end(made)
        else:
            with pytest.raises(ssl.SSLCertVerificationError):
                await Connection.open("127.0.0.1", port, context, 10, starts_tls=starts_tls)


async def test_what_comes_before_tls_is_not_taken_for_protected(scripted):
    """Else whoever stands in between could answer the first bind in advance."""
    async with scripted(message(1, success(0x78)) + message(2, success(0x61)), waits=True) as port:
        with pytest.raises(DirectoryFailed, match="more than its consent"):
            await Connection.open("127.0.0.1", port, ssl.create_default_context(), 5, starts_tls=True)


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n",
        b"\x30\x80",
        b"\x30\x84\x7f\xff\xff\xff",
        b"\x30\x00",
        message(1, success(0x65)),
        message(1, element(0x61)),
        message(1, element(0x61, element(SEQUENCE))),
        message(1, b"\x61\x05abc"),
        message(7, success(0x61)),
        message(0, success(0x78)),
        b"",
    ],
)
async def test_answers_that_are_none(scripted, answer):
    async with scripted(answer) as port:
        made = await Connection.open("127.0.0.1", port, None, 5)
        with pytest.raises(DirectoryFailed):
            await made.bind("cn=a", "b")
        await end(made)


async def test_silence_ends(scripted):
    async with scripted(waits=True) as port:
        made = await Connection.open("127.0.0.1", port, None, 0.05)
        with pytest.raises(DirectoryFailed, match="timed out"):
            await made.bind("cn=a", "b")
        await end(made)


async def test_a_closed_connection_is_gone(scripted):
    async with scripted(message(1, success(0x61))) as port:
        made = await Connection.open("127.0.0.1", port, None, 5)
        await made.bind("cn=a", "b")
        with pytest.raises(DirectoryDisconnected):
            await made.bind("cn=a", "b")
        assert not made.is_open
        await end(made)


def test_numbers():
    assert integer(128) == b"\x02\x02\x00\x80"
