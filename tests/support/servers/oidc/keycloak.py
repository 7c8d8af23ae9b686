"""A real Keycloak, which Maven downloads into the cache on first use. It needs Java 25."""

import fcntl
import hashlib
import html
import json
import re
import ssl
import subprocess
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import trustme
from support.servers import debian
from support.servers.real_services import POLL_INTERVAL_SECONDS, running_program
from support.servers.server import free_port

VERSION = "26.7.3"
SHA256 = "77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47"
TIMEOUT_SECONDS = 900
"""The first start also builds the server, which takes minutes on a busy machine."""
CLIENT_ID = "strongroom"
PASSWORD = "correct-horse"
"""The password of every user, and the client's secret."""


def _install(directory: Path) -> Path:
    home = directory / f"keycloak-{VERSION}"
    if not (home / ".complete").exists():
        repository = debian.CACHE / "maven"
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:get"
        artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
        command = ["mvn", "-q", "-B", f"-Dmaven.repo.local={repository}", goal, "-Dtransitive=false", artifact]
        subprocess.run(command, cwd=directory, check=True, timeout=TIMEOUT_SECONDS)
        (archive,) = repository.glob(f"org/keycloak/keycloak-quarkus-dist/{VERSION}/*.tar.gz")
        assert hashlib.sha256(archive.read_bytes()).hexdigest() == SHA256, f"{archive} has an unexpected checksum"
        subprocess.run(["tar", "-xzf", archive], cwd=directory, check=True)
        (home / ".complete").touch()
    return home


@dataclass(frozen=True)
class Keycloak:
    """One realm of a server."""

    address: str
    ca_pem: str
    realm: str = field(default_factory=lambda: uuid.uuid4().hex[:8])

    @property
    def issuer(self) -> str:
        return f"{self.address}/realms/{self.realm}"

    def _build_opener(self) -> urllib.request.OpenerDirector:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cadata=self.ca_pem))
        return urllib.request.build_opener(tls, urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))

    def _administer(self, method: str, path: str, body: Any = None) -> Any:
        opener = self._build_opener()
        grant = urlencode(
            {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
        )
        with opener.open(f"{self.address}/realms/master/protocol/openid-connect/token", grant.encode()) as response:
            headers = {
                "Authorization": f"Bearer {json.load(response)['access_token']}",
                "Content-Type": "application/json",
            }
        data = None if body is None else json.dumps(body).encode()
        with opener.open(
            urllib.request.Request(f"{self.address}/admin/realms{path}", data, headers, method=method)
        ) as response:
            return json.loads(response.read() or "null")

    def create_realm(self, groups: list[Any], people: dict[str, list[str]], redirect_uris: list[str]) -> None:
        """Create the realm with a client as the manual describes it. `people` has each user's group paths."""
        mapper = {"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper"}
        settings = {"claim.name": "groups", "full.path": "true", "id.token.claim": "true"}
        client = {
            "clientId": CLIENT_ID,
            "secret": PASSWORD,
            "redirectUris": redirect_uris,
            "protocolMappers": [{**mapper, "config": settings}],
        }
        users = [
            {
                "username": name,
                "firstName": name,
                "lastName": name,
                "email": f"{name}@example.com",
                "emailVerified": True,
                "enabled": True,
                "groups": paths,
                "credentials": [{"type": "password", "value": PASSWORD}],
            }
            for name, paths in people.items()
        ]
        self._administer(
            "POST", "", {"realm": self.realm, "enabled": True, "groups": groups, "users": users, "clients": [client]}
        )

    def set_membership(self, name: str, group_path: str, *, is_member: bool) -> None:
        (user,) = self._administer("GET", f"/{self.realm}/users?exact=true&username={name}")
        group = self._administer("GET", f"/{self.realm}/group-by-path{group_path}")
        self._administer("PUT" if is_member else "DELETE", f"/{self.realm}/users/{user['id']}/groups/{group['id']}")

    def log_in(self, authorization_url: str, name: str) -> None:
        """Submit the login form in a new session, and follow the redirect to the client."""
        opener = self._build_opener()
        with opener.open(authorization_url) as response:
            action = html.unescape(re.findall(r'action="([^"]+)"', response.read().decode())[0])
        try:
            opener.open(action, urlencode({"username": name, "password": PASSWORD}).encode()).close()
        except urllib.error.HTTPError as error:
            error.close()
            if error.url.startswith(self.address):  # only the client may reject the login
                raise


@contextmanager
def running_keycloak(directory: Path) -> Iterator[Keycloak]:
    """Run a server with TLS and a database in memory."""
    cache = debian.CACHE / "keycloak"
    cache.mkdir(parents=True, exist_ok=True)
    ca = trustme.CA()
    certificate = ca.issue_cert("127.0.0.1")
    certificate.cert_chain_pems[0].write_to_path(directory / "keycloak.crt")
    certificate.private_key_pem.write_to_path(directory / "keycloak.key")
    port = free_port()
    variables = ["KC_BOOTSTRAP_ADMIN_USERNAME=admin", f"KC_BOOTSTRAP_ADMIN_PASSWORD={PASSWORD}"]
    variables.append("JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1")  # the optimizing compiler does not pay off in a test
    flags = f"--db=dev-mem --cache=local --http-host=127.0.0.1 --http-port={free_port()} --https-port={port}".split()
    flags += [
        f"--https-certificate-file={directory}/keycloak.crt",
        f"--https-certificate-key-file={directory}/keycloak.key",
    ]
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # the server writes to its installation
        command = ["env", *variables, _install(cache) / "bin/kc.sh", "start-dev", *flags]
        with running_program(command, directory, lambda: True) as process:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while "Listening on" not in (log := (directory / "env.log").read_text()):
                assert process.poll() is None, log
                assert time.monotonic() < deadline, log
                time.sleep(POLL_INTERVAL_SECONDS)
            yield Keycloak(f"https://127.0.0.1:{port}", ca.cert_pem.bytes().decode())
