"""Diagnosis of misconfigured addresses."""

import socket

import pytest

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import StorageConfig
from strongroom_node.server.diagnosis.network import check_addresses, check_listeners


@pytest.mark.parametrize("address", ["https://[::1", "https://one:port", "https://:8200", "https://0.0.0.0:8200"])
def test_unusable_api_addr_is_reported(address):
    (finding,) = check_addresses(ServerConfig(api_addr=address, cluster_addr="one:8201"))
    assert finding.text == f"api_addr is {address}, which clients cannot connect to"


@pytest.mark.parametrize(
    ("cluster_addr", "ports"),
    [("https://one:8201", None), ("one", None), ("https://one:9201", ("9201", "8201"))],
)
def test_cluster_addr_with_another_port_than_the_listener_is_reported(cluster_addr, ports):
    listener = ListenerConfig(address="0.0.0.0:8200", cluster_address="0.0.0.0:8201")
    storage = StorageConfig("raft")
    config = ServerConfig(
        api_addr="https://one:8200", cluster_addr=cluster_addr, listeners=(listener,), storage=storage
    )
    texts = [finding.text for finding in check_addresses(config)]
    if ports is None:
        assert texts == []
    else:
        assert texts == [f"cluster_addr advertises port {ports[0]}, but this node listens on {ports[1]}"]


@pytest.mark.parametrize(
    ("cluster_address", "repair"),
    [
        ("127.0.0.1:8211", 'Set cluster_addr = "https://one:8211".'),
        ("127.0.0.1:8210", "Remove cluster_address, or give it another port, such as 8211."),
    ],
)
def test_api_port_is_never_suggested_as_the_cluster_port(cluster_address, repair):
    listener = ListenerConfig(address="127.0.0.1:8210", cluster_address=cluster_address)
    config = ServerConfig(
        api_addr="https://one:8210",
        cluster_addr="https://one:8210",
        listeners=(listener,),
        storage=StorageConfig("raft"),
    )
    (finding,) = check_addresses(config)
    assert "API" in finding.text
    assert finding.repair == repair


@pytest.mark.parametrize(("position", "warning_count"), [(0, 1), (1, 0)])
def test_only_the_first_listener_needs_its_cluster_address(position, warning_count):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        addresses = ["127.0.0.1:0"]
        addresses.insert(position, f"127.0.0.1:{taken.getsockname()[1]}")
        listeners = tuple(
            ListenerConfig(address="127.0.0.1:0", cluster_address=address, tls_disable=True) for address in addresses
        )
        findings = list(check_listeners(ServerConfig(listeners=listeners, storage=StorageConfig("raft"))))
    assert len(findings) == warning_count
