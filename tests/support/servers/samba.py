"""A real Active Directory domain controller: Samba, in a network namespace that has only loopback.

Samba's ports and the paths of its modules are fixed. It therefore runs in its own network and mount namespaces, where
the unpacked packages overlay `/usr`. A test joins the network namespace, and so does every process that it starts.
"""

import os
import secrets
import socket
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from ssl import create_default_context
from typing import Any

import pytest
import trustme
from support.servers.debian import package
from support.servers.server import POLL_SECONDS, exits_within, stop

from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Entry, Search

BASE = "DC=corp,DC=test"
ADMIN, PASSWORD = "Administrator@corp.test", "First-passw0rd"
NESTED_GROUPS_FILTER = "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:={{.UserDN}}))"
LDAPS_PORT = 636
LOCKOUT_THRESHOLD = 3
START_SECONDS_MAX = 300.0

_SCRIPT = """
set -e
ip link set lo up
if [ "$1" != / ]; then mount -t overlay overlay -o "lowerdir=$1/usr:/usr" /usr; fi
shift
if [ ! -d dc ]; then
  touch empty.conf
  /usr/bin/samba-tool domain provision -s empty.conf --targetdir="$PWD/dc" --realm=CORP.TEST --domain=CORP \
    --host-name=dc1 --host-ip=127.0.0.1 --server-role=dc --dns-backend=NONE --adminpass="$ADMIN_PASSWORD" \
    --option='interfaces=lo' --option='bind interfaces only=yes' --option='server services=ldap' \
    --option='vfs objects=dfs_samba4 acl_xattr xattr_tdb' --option="pid directory=$PWD/dc" \
    --option="ncalrpc dir=$PWD/dc/rpc" --option="log file=$PWD/dc/log" \
    --option="tls keyfile=$PWD/key.pem" --option="tls certfile=$PWD/cert.pem" --option="tls cafile=$PWD/ca.pem"
fi
exec /usr/sbin/samba -s dc/etc/smb.conf -F -M single --debug-stdout "$@"
"""


class DomainController:
    """The domain `corp.test`, or `CORP`. Accounts are locked after `LOCKOUT_THRESHOLD` failed logins."""

    def __init__(self, home: Path, root: Path) -> None:
        ca = trustme.CA()
        issued = ca.issue_cert("127.0.0.1")
        ca.cert_pem.write_to_path(home / "ca.pem")
        issued.cert_chain_pems[0].write_to_path(home / "cert.pem")
        issued.private_key_pem.write_to_path(home / "key.pem")
        (home / "key.pem").chmod(0o600)
        self.ca_pem = ca.cert_pem.bytes().decode()
        self._home = home
        self._root = root
        self._network = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._network.stdin.write(b"\n")
        self._network.stdin.flush()
        assert self._network.stdout.readline(), "cannot create a network namespace"
        self._process = None

    @contextmanager
    def join_network(self) -> Iterator[None]:
        """Move this thread into the controller's network namespace."""
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self._network.pid}/ns/net").open() as other:
            os.setns(other.fileno(), os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(own.fileno(), os.CLONE_NEWNET)

    def start(self, *options: str) -> None:
        """Start or restart Samba with these `smb.conf` options. The first start provisions the domain."""
        if self._process is not None:
            stop(self._process)
        command = ["unshare", "--mount", "sh", "-c", _SCRIPT, "sh", self._root, *(f"--option={o}" for o in options)]
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "ADMIN_PASSWORD": PASSWORD}
        output = self._home / "output"
        with self.join_network(), output.open("w") as log:
            self._process = subprocess.Popen(command, cwd=self._home, env=environment, stdout=log, stderr=log)
            deadline = time.monotonic() + START_SECONDS_MAX
            while not _is_listening():
                assert not exits_within(self._process, POLL_SECONDS), output.read_text()
                assert time.monotonic() < deadline, output.read_text()

    @contextmanager
    def expire_previous_passwords(self) -> Iterator[None]:
        """Behave as an hour later, when an account's previous password no longer binds."""
        self.start("old password allowed period=0")
        try:
            yield
        finally:
            self.start()

    def close(self) -> None:
        if self._process is not None:
            stop(self._process)
        self._network.communicate()

    @asynccontextmanager
    async def connect(self, name: str = ADMIN, password: str = PASSWORD) -> AsyncIterator[Connection]:
        connection = await Connection.open("127.0.0.1", LDAPS_PORT, create_default_context(cadata=self.ca_pem), 60)
        try:
            await connection.bind(name, password)
            yield connection
        finally:
            connection._transport.abort()

    async def accepts(self, name: str, password: str) -> bool:
        try:
            async with self.connect(name, password):
                return True
        except DirectoryErrorResult:
            return False


@dataclass(frozen=True, slots=True)
class Unit:
    """One test's organizational unit. Its accounts have unique names, and start with `PASSWORD`."""

    controller: DomainController
    suffix: str = field(default_factory=lambda: secrets.token_hex(4))

    @property
    def base(self) -> str:
        return f"OU={self.suffix},{BASE}"

    @property
    def config(self) -> dict[str, Any]:
        """Return the configuration of an engine or auth method that binds as the domain administrator `vault`."""
        server = {"url": "ldaps://127.0.0.1", "certificate": self.controller.ca_pem, "schema": "ad"}
        users = {"userdn": self.base, "userattr": "sAMAccountName"}
        return {**server, **users, "binddn": self.dn("vault"), "bindpass": PASSWORD}

    def name(self, account: str) -> str:
        return f"{account}-{self.suffix}"

    def dn(self, account: str) -> str:
        return f"CN={self.name(account)},{self.base}"

    async def accepts(self, account: str, password: str) -> bool:
        return await self.controller.accepts(self.dn(account), password)

    async def add(self, account: str, kind: str = "user", **attributes: str) -> None:
        values = {"objectClass": kind, "sAMAccountName": self.name(account), **attributes}
        encoded = {attribute: [value.encode()] for attribute, value in values.items()}
        if kind == "user":
            encoded |= {"unicodePwd": [f'"{PASSWORD}"'.encode("utf-16-le")], "userAccountControl": [b"66048"]}
        async with self.controller.connect() as admin:
            await admin.add(self.dn(account), encoded)

    async def read(self, account: str) -> Entry:
        search = Search(BASE, filters.encode(f"(sAMAccountName={self.name(account)})"), ["*", "canonicalName"])
        async with self.controller.connect() as admin:
            (entry,) = await admin.search(search)
        return entry


@contextmanager
def running_samba() -> Iterator[DomainController]:
    """Run a domain controller for the length of the block. Skips the test without root or without the packages."""
    if os.geteuid():
        pytest.skip("NOT TESTED against samba: its namespaces need root")
    root = package("samba").root.resolve()
    with tempfile.TemporaryDirectory(prefix="samba-") as folder:
        controller = DomainController(Path(folder), root)
        try:
            controller.start()
            yield controller
        finally:
            controller.close()


def _is_listening() -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", LDAPS_PORT)) == 0
