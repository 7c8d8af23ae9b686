"""One test's subtree of the shared slapd, with an unprivileged account that may change only `ou=managed`."""

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from support.servers.slapd import ADMIN, ADMIN_PASSWORD, BASE, Directory

from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.ber import OCTETS, encode_boolean, encode_element
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Entry, Search

MANAGER_PASSWORD = "vault-pw"


@dataclass(frozen=True, slots=True)
class ManagedTree:
    """A subtree with the manager `vault`, the group `team`, and accounts whose passwords are NAME-pw."""

    slapd: Directory
    base: str

    @property
    def config(self) -> dict[str, Any]:
        """Return the configuration of a secrets engine, with TLS."""
        account = {"binddn": self.dn("vault"), "bindpass": MANAGER_PASSWORD}
        return {"url": self.slapd.tls_url, "certificate": self.slapd.ca_pem, "userdn": self.base, **account}

    @property
    def role(self) -> dict[str, str]:
        """Return a dynamic role whose accounts are members of `team`."""
        account = self.dn("{{.Username}}")
        membership = f"dn: {self.dn('team')}\nchangetype: modify\n%s: member\nmember: {account}\n-\n"
        person = "objectClass: person\ncn: {{.Username}}\nsn: {{.DisplayName}}\nuserPassword: {{.Password}}\n"
        return {
            "creation_ldif": f"dn: {account}\n{person}\n{membership % 'add'}",
            "deletion_ldif": f"{membership % 'delete'}\ndn: {account}\nchangetype: delete\n",
        }

    def dn(self, name: str) -> str:
        return f"cn={name},{self.base}"

    @asynccontextmanager
    async def connect(self, dn: str = ADMIN, password: str = ADMIN_PASSWORD) -> AsyncIterator[Connection]:
        connection = await Connection.open("127.0.0.1", urlsplit(self.slapd.url).port, None, 60)
        try:
            await connection.bind(dn, password)
            yield connection
        finally:
            connection.close()

    async def accepts(self, name: str, password: str) -> bool:
        try:
            async with self.connect(self.dn(name), password):
                return True
        except DirectoryErrorResult:
            return False

    async def add_account(self, name: str, **attributes: str) -> None:
        values = {"cn": name, "sn": name, "userPassword": f"{name}-pw", **attributes}
        encoded = {attribute: [value.encode()] for attribute, value in values.items()}
        async with self.connect() as admin:
            await admin.add(self.dn(filters.escape(name)), {"objectClass": [b"person", b"extensibleObject"], **encoded})

    async def read_entries(self) -> dict[str, Entry]:
        """Return the entries by `cn`."""
        async with self.connect() as admin:
            entries = await admin.search(Search(self.base, filters.encode("(cn=*)"), ["*"]))
        return {entry.texts("cn")[0]: entry for entry in entries}


async def create_managed_tree(slapd: Directory) -> ManagedTree:
    name = secrets.token_hex(6)
    tree = ManagedTree(slapd, f"ou={name},ou=managed,{BASE}")
    async with tree.connect() as admin:
        await admin.add(tree.base, {"objectClass": [b"organizationalUnit"], "ou": [name.encode()]})
        await admin.add(
            tree.dn("team"), {"objectClass": [b"groupOfNames"], "cn": [b"team"], "member": [ADMIN.encode()]}
        )
    for account in ("vault", "app", "desk1", "desk2"):
        await tree.add_account(account)
    return tree


async def move_entry(connection: Connection, dn: str, new_dn: str) -> None:
    """Rename or move an entry with the Modify DN operation (RFC 4511, section 4.9)."""
    rdn, _, parent = new_dn.encode().partition(b",")
    request = encode_element(
        0x6C,
        encode_element(OCTETS, dn.encode()),
        encode_element(OCTETS, rdn),
        encode_boolean(True),
        encode_element(0x80, parent),
    )
    await connection._send_and_check_result(request, 0x6D)
