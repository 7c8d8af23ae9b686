"""Delay and drop IP packets between the nodes' network namespaces, so that the kernel's TCP has to recover.

Each node routes its peers through a TUN device that this process reads. That needs no netem, which some kernels lack.
"""

import asyncio
import fcntl
import os
import random
import socket
import struct
from contextlib import suppress
from pathlib import Path

from drills.network import Network
from support.harness.clusters.cluster import Cluster

TUN_PATH = Path("/dev/net/tun")
_TUNSETIFF = 0x400454CA
_IFF_TUN_NO_PI = 0x1001  # bare IP packets
_PACKET_BYTES_MAX = 1500
_IPV4_DESTINATION = slice(16, 20)


class LossyRouter:
    """Carries the packets between nodes, but not those of clients. `loss_rate` applies to each direction."""

    def __init__(self, round_trip_seconds: float, seed: int) -> None:
        self.loss_rate = 0.0
        self.packet_count = 0
        self.dropped_count = 0
        self._delay_seconds = round_trip_seconds / 2
        self._random = random.Random(seed)
        self._loop = asyncio.get_running_loop()
        self._devices: dict[bytes, int] = {}  # file descriptors by packed IP address

    def attach(self, network: Network, cluster: Cluster) -> None:
        for node in cluster:
            name = f"srt{os.getpid()}{node.name}"
            device = os.open(TUN_PATH, os.O_RDWR | os.O_NONBLOCK)
            self._devices[socket.inet_aton(node.host)] = device
            fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TUN_NO_PI))
            network.route_through(name, node, [peer for peer in cluster if peer is not node])
            self._loop.add_reader(device, self._read_packets, device)

    def close(self) -> None:
        """Remove the devices, and with them their routes."""
        for device in self._devices.values():
            self._loop.remove_reader(device)
            os.close(device)
        self._devices.clear()

    def _read_packets(self, device: int) -> None:
        with suppress(BlockingIOError):
            while packet := os.read(device, _PACKET_BYTES_MAX):
                self.packet_count += 1
                if self._random.random() < self.loss_rate:
                    self.dropped_count += 1
                else:
                    self._loop.call_later(self._delay_seconds, self._deliver, packet)

    def _deliver(self, packet: bytes) -> None:
        device = self._devices.get(packet[_IPV4_DESTINATION])
        if device is not None:
            os.write(device, packet)
