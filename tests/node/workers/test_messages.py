"""Messages between the core process and a worker."""

import asyncio
import socket
from dataclasses import fields, replace
from ipaddress import ip_network
from pathlib import Path

import pytest
from msgspec import msgpack

from strongroom_node.core.config import CoreConfig
from strongroom_node.http.settings import CORSSettings, ForwardedFor, ListenerSettings, ProxyProtocol, TLSSettings
from strongroom_node.workers.channel import Channel, create_socket_pair
from strongroom_node.workers.messages import (
    StartupSettings,
    WorkerSettings,
    build_worker_config,
    decode_connection,
    deserialize_listener,
    encode_connection,
    serialize_listener,
)

LISTENER = ListenerSettings(
    host="::1",
    port=1,
    path=Path("/run/s"),
    socket_mode=0o660,
    tls=TLSSettings(Path("/c"), Path("/k"), cipher_suites=("a", "b"), client_ca=Path("/ca")),
    forwarded_for=ForwardedFor(
        (ip_network("10.0.0.0/8"), ip_network("fe80::/10")),
        hop_skips=2,
        certificate_header="A",
        certificate_decoders=("URL", "DER"),
    ),
    custom_headers={"default": {"X-A": "b"}},
    cors=CORSSettings(("*",), (), allow_credentials=True),
    hostname="h",
)


def test_startup_settings_round_trip_without_secrets() -> None:
    proxied = replace(LISTENER, proxy_protocol=ProxyProtocol("use_always"))
    core = CoreConfig(dev_root_token="hvs.secret", user_lockout={"all": {"lockout_threshold": 3}}, sanitized={"a": 1})
    settings = StartupSettings(
        b"key",
        "/store",
        build_worker_config(core),
        WorkerSettings([serialize_listener(s) for s in (proxied, ListenerSettings())], 20),
        True,
    )
    encoded = msgpack.encode(settings)
    assert b"hvs.secret" not in encoded
    assert "key" not in repr(settings)
    decoded = msgpack.decode(encoded, type=StartupSettings)
    assert decoded.core == CoreConfig(user_lockout=core.user_lockout)
    assert [deserialize_listener(serialized) for serialized in decoded.settings.listeners] == [
        LISTENER,
        ListenerSettings(),
    ]
    assert ListenerSettings() != LISTENER
    assert {field.name for field in fields(ListenerSettings)} == {*serialize_listener(LISTENER)}


@pytest.mark.parametrize("peer", [("", 0), ("10.1.2.3", 65535), ("fe80::1%eth0", 1)])
async def test_client_socket_is_passed_with_its_peer_address(peer: tuple[str, int]) -> None:
    sender_socket, receiver_socket = create_socket_pair(socket.SOCK_SEQPACKET)
    client, other = socket.socketpair()
    arrived: asyncio.Future[tuple[bytes, socket.socket | None]] = asyncio.get_running_loop().create_future()
    ended = asyncio.Event()
    sender = Channel(sender_socket, lambda *_: None, lambda: None)
    receiver = Channel(
        receiver_socket, lambda message, passed_socket: arrived.set_result((message, passed_socket)), ended.set
    )
    assert sender.send(encode_connection(3, peer), client)
    client.close()
    message, passed_socket = await arrived
    assert decode_connection(message) == (3, peer)
    assert passed_socket is not None
    assert not passed_socket.getblocking()
    with passed_socket, other:
        other.sendall(b"x")
        assert passed_socket.recv(1) == b"x"
    sender.close()
    await ended.wait()
    assert not sender.send(b"x")
    receiver.close()


async def test_flood_of_connections_leaves_room_for_other_messages() -> None:
    sender_socket, receiver_socket = create_socket_pair(socket.SOCK_SEQPACKET)
    sender = Channel(sender_socket, lambda *_: None, lambda: None)
    with receiver_socket, socket.socket() as client:
        count = 0
        while sender.send(b"connection", client):
            count += 1
        assert count >= 128
        assert all(sender.send(b"read index") for _ in range(100))
        for _ in range(101):
            receiver_socket.recv(100)
        assert sender.send(b"connection", client)
        sender.close()
        assert not sender.send(b"connection", client)


async def test_connections_are_sent_where_the_backlog_cannot_be_read(monkeypatch) -> None:
    monkeypatch.setattr("termios.TIOCOUTQ", 0)
    sender_socket, receiver_socket = create_socket_pair(socket.SOCK_SEQPACKET)
    sender = Channel(sender_socket, lambda *_: None, lambda: None)
    with receiver_socket, socket.socket() as client:
        assert sender.send(b"connection", client)
        sender.close()
