"""A real Nomad server on loopback, for the tests marked `interop`, and a client for it or for the fake."""

import json
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import trustme
from support.servers.conda import find_program
from support.servers.real_services import request_json, running_program
from support.servers.server import free_port


@dataclass(slots=True)
class Nomad:
    """An agent with ACLs. `certificates` has the TLS fields of `config/access`."""

    address: str
    certificates: dict[str, str] = field(default_factory=dict)
    tls: ssl.SSLContext | None = None
    token: str = ""

    @property
    def access(self) -> dict[str, str]:
        return {"address": self.address, "token": self.token, **self.certificates}

    def call(self, method: str, path: str, body: Any = None, token: str = "") -> tuple[int, Any]:
        return request_json(method, f"{self.address}/v1/{path}", body, {"X-Nomad-Token": token or self.token}, self.tls)

    def bootstrap(self) -> Nomad:
        self.token = self.call("PUT", "acl/bootstrap")[1]["SecretID"]
        return self

    def list_accessors(self) -> set[str]:
        return {token["AccessorID"] for token in self.call("GET", "acl/tokens")[1]}


@contextmanager
def running_nomad() -> Iterator[Nomad]:
    """Run a server that requires client certificates. It has no Nomad client, and so fingerprints no cloud."""
    with tempfile.TemporaryDirectory(prefix="nomad-") as directory:
        home, ca = Path(directory), trustme.CA()
        ca.cert_pem.write_to_path(home / "ca.pem")
        server = ca.issue_cert("127.0.0.1")
        server.cert_chain_pems[0].write_to_path(home / "tls.pem")
        server.private_key_pem.write_to_path(home / "key.pem")
        client, tls = ca.issue_cert("client"), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        ca.configure_trust(tls)
        client.configure_cert(tls)
        blobs = {"ca_cert": ca.cert_pem, "client_cert": client.cert_chain_pems[0], "client_key": client.private_key_pem}
        ports = {name: free_port() for name in ("http", "rpc", "serf")}
        certificates = {name: blob.bytes().decode() for name, blob in blobs.items()}
        nomad = Nomad(f"https://127.0.0.1:{ports['http']}", certificates, tls)
        files = {"ca_file": "ca.pem", "cert_file": "tls.pem", "key_file": "key.pem"}
        configuration = {
            "data_dir": f"{home}/data",
            "bind_addr": "127.0.0.1",
            "advertise": dict.fromkeys(ports, "127.0.0.1"),
            "ports": ports,
            "disable_update_check": True,
            "server": {"enabled": True, "bootstrap_expect": 1},
            "client": {"enabled": False},
            "consul": {
                "address": f"unix://{home}/absent.sock",  # Nomad would query Consul at its default address
                **dict.fromkeys(("auto_advertise", "server_auto_join", "client_auto_join"), False),
            },
            "acl": {"enabled": True},
            "tls": {"http": True, "verify_https_client": True, **files},
        }
        (home / "nomad.json").write_text(json.dumps(configuration))
        command = [find_program("nomad", "nomad"), "agent", "-config=nomad.json"]
        with running_program(command, home, lambda: nomad.call("GET", "status/leader")[0] == 200):
            yield nomad
