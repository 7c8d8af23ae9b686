"""Lists the addresses of this host on Linux. The standard library has no binding of getifaddrs(3)."""

import ctypes
import errno
import os
import socket
import sys
from ipaddress import ip_interface
from pathlib import Path
from typing import Final

from strongroom_node.agent.template.sockaddr.addresses import InterfaceAddress

_ADDRESS_SPANS: Final[dict[int, tuple[int, int]]] = {socket.AF_INET: (4, 4), socket.AF_INET6: (8, 16)}
"""The offset and size of the address in `sockaddr_in` and `sockaddr_in6`."""
_ROUTING_TABLE_PATH: Final = Path("/proc/net/route")


class _IfAddrs(ctypes.Structure):
    """The start of `struct ifaddrs`."""

    _fields_ = (
        ("next", ctypes.c_void_p),
        ("name", ctypes.c_char_p),
        ("flags", ctypes.c_uint),
        ("address", ctypes.c_void_p),
        ("netmask", ctypes.c_void_p),
    )


def list_interface_addresses() -> list[InterfaceAddress]:
    """Return every IP address, in the order of the interfaces. Raises OSError."""
    if sys.platform != "linux":  # the layout of an address and the flags differ
        raise OSError(errno.ENOSYS, "network interfaces can be listed only on Linux")
    libc, head = ctypes.CDLL(None, use_errno=True), ctypes.c_void_p()
    default_interface = _find_default_interface()
    if libc.getifaddrs(ctypes.byref(head)):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    try:
        addresses, pointer = [], head.value
        while pointer:
            entry = _IfAddrs.from_address(pointer)
            pointer = entry.next
            family = int.from_bytes(ctypes.string_at(entry.address, 2), sys.byteorder) if entry.address else 0
            if family in _ADDRESS_SPANS and entry.netmask:
                addresses.append(_parse_entry(entry, family, default_interface))
    finally:
        libc.freeifaddrs(head)
    indexes = {name: index for index, name in socket.if_nameindex()}
    return sorted(addresses, key=lambda interface: indexes.get(interface.name, 0))


def _parse_entry(entry: _IfAddrs, family: int, default_interface: str) -> InterfaceAddress:
    offset, size = _ADDRESS_SPANS[family]
    prefix_length = int.from_bytes(ctypes.string_at(entry.netmask + offset, size)).bit_count()
    address = ip_interface((ctypes.string_at(entry.address + offset, size), prefix_length))
    name = os.fsdecode(entry.name).partition(":")[0]  # `eth0:1` is the label of an address on eth0
    return InterfaceAddress(address, name, entry.flags, has_default_route=name == default_interface)


def _find_default_interface() -> str:
    """Return the name of the interface with the preferred IPv4 default route, or "" if there is none."""
    try:
        routes = [line.split() for line in os.fsdecode(_ROUTING_TABLE_PATH.read_bytes()).splitlines()[1:]]
    except FileNotFoundError:
        return ""
    defaults = ((int(metric), name) for name, _, _, _, _, _, metric, mask, *_ in routes if not int(mask, 16))
    return min(defaults, default=(0, ""))[1]
