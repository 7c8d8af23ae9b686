"""A real OpenLDAP server on loopback, with the users and groups of the conformance scenarios and some more."""

import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import trustme
from support.servers.debian import package
from support.servers.server import POLL_SECONDS, exits_within, free_port, stop

BASE = "dc=example,dc=org"
ADMIN, ADMIN_PASSWORD = f"cn=admin,{BASE}", "adminpw"
PEOPLE, GROUPS = f"ou=people,{BASE}", f"ou=groups,{BASE}"
START_SECONDS_MAX = 120.0

CONFIGURATION = """
include {etc}/schema/core.schema
include {etc}/schema/cosine.schema
include {etc}/schema/nis.schema
include {etc}/schema/inetorgperson.schema
attributetype ( 1.2.840.113556.1.4.90 NAME 'unicodePwd' SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 )
attributetype ( 1.2.840.113556.1.4.656 NAME 'userPrincipalName' SUP name )
attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' SUP name )
attributetype ( 1.1.2.1.1 NAME 'racfid' SUP name )
attributetype ( 1.1.2.1.2 NAME 'racfPassword' SUP name )
attributetype ( 1.1.2.1.3 NAME 'racfPassPhrase' SUP name )
attributetype ( 1.1.2.1.4 NAME 'racfAttributes' SUP name )
modulepath {modules}
moduleload back_mdb
pidfile {home}/pid
TLSCACertificateFile {home}/ca.pem
TLSCertificateFile {home}/server.pem
TLSCertificateKeyFile {home}/server.key
TLSVerifyClient try
sizelimit 500
database mdb
maxsize 10485760
suffix "{base}"
rootdn "{admin}"
rootpw {password}
directory {home}/db
access to dn.subtree="ou=managed,{base}" attrs=userPassword,unicodePwd,racfPassword,racfPassPhrase
  by self write by dn.regex="^cn=vault,.+$" write by anonymous auth by * none
access to dn.subtree="ou=managed,{base}" by dn.regex="^cn=vault,.+$" write by * read
access to attrs=userPassword by self write by anonymous auth by * none
access to * by * read
"""

ROOT = f"dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: Example\ndc: example\n"
FOLDER = "dn: ou={0},{1}\nobjectClass: organizationalUnit\nou: {0}\n"
PERSON = "dn: cn={rdn},{parent}\nobjectClass: inetOrgPerson\ncn: {cn}\nuid: {cn}{uid}\nsn: {cn}\n{more}userPassword: {cn}-pw\n"
GROUP = "dn: cn={},{}\nobjectClass: groupOfNames\ncn: {}\n{}"


@dataclass(frozen=True, slots=True)
class Directory:
    """A running server. Passwords are NAME-pw."""

    url: str
    tls_url: str
    ca_pem: str
    home: Path


def tree() -> str:
    """Build the entries of the conformance scenarios, and those of other tests below `ou=more`."""
    parts = [ROOT, *(FOLDER.format(name, BASE) for name in ("people", "groups", "svc", "dynamic", "more", "managed"))]
    more, service = f"ou=more,{BASE}", f"ou=svc,{BASE}"
    parts += [_person(name, PEOPLE, uid=".uid", more=f"mail: {name}@example.org\n") for name in ("ann", "bob", "eve")]
    parts += [_person(name, service) for name in ("svc1", "svc2", "svc3", "lib1", "lib2", "twin")]
    parts += [
        _person(name, more) for name in ("twin", "star*", "back\\slash", "Zoë (x)", "straße", "οδος", "weiß", "weiss")
    ]
    for name, members in {"dev": ("ann", "bob"), "ops": ("ann",)}.items():
        lines = "".join(f"member: cn={member},{PEOPLE}\n" for member in members)
        parts.append(GROUP.format(name, GROUPS, name, lines))
    parts.append(f"dn: ou=away,{more}\nobjectClass: referral\nobjectClass: extensibleObject\nou: away\n")
    parts[-1] += "ref: ldap://127.0.0.1:1/ou=away,dc=elsewhere\n"
    for number in range(30):
        parts.append(GROUP.format(f"g{number}", more, f"g{number}", f"member: cn=eve,{PEOPLE}\n"))
    return "\n".join(parts)


def _person(name: str, parent: str, uid: str = "", more: str = "") -> str:
    return PERSON.format(cn=name, rdn=name.replace("\\", "\\\\"), parent=parent, uid=uid, more=more)


@contextmanager
def running_slapd() -> Iterator[Directory]:
    """Run the server until the block exits. Skip the test if it is unavailable."""
    slapd = package("slapd")
    with tempfile.TemporaryDirectory(prefix="slapd-") as folder:
        home = Path(folder)
        (home / "db").mkdir()
        ca = trustme.CA()
        issued = ca.issue_cert("localhost", "127.0.0.1")
        ca.cert_pem.write_to_path(home / "ca.pem")
        issued.cert_chain_pems[0].write_to_path(home / "server.pem")
        issued.private_key_pem.write_to_path(home / "server.key")
        (home / "tree.ldif").write_text(tree())
        places = {"etc": slapd.path("/etc/ldap"), "modules": slapd.path("/usr/lib/ldap"), "home": home}
        text = CONFIGURATION.format(**places, base=BASE, admin=ADMIN, password=ADMIN_PASSWORD)
        (home / "slapd.conf").write_text(text)
        program, configuration = slapd.path("/usr/sbin/slapd"), ["-f", home / "slapd.conf"]
        loading = [program, "-T", "add", *configuration, "-l", home / "tree.ldif"]
        subprocess.run(loading, check=True, env=slapd.environment, timeout=120)
        plain, encrypted = free_port(), free_port()
        addresses = f"ldap://127.0.0.1:{plain} ldaps://127.0.0.1:{encrypted}"
        process = subprocess.Popen([program, *configuration, "-h", addresses, "-d", "0"], env=slapd.environment)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not _listens(encrypted):
                assert not exits_within(process, POLL_SECONDS), "slapd ended"
                assert time.monotonic() < deadline, "slapd did not start"
            first, second = addresses.split()
            yield Directory(first, second, ca.cert_pem.bytes().decode(), home)
        finally:
            stop(process)


def _listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
