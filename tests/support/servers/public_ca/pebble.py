"""Debian's Pebble, the test CA of Let's Encrypt. It validates the names of `zone.py`."""

import json
import signal
import ssl
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Self

from cryptography import x509
from support.harness.polling import wait_for
from support.samples.certificates import SampleCA
from support.servers.debian import Package
from support.servers.public_ca.zone import SECONDARY, start_program
from support.servers.server import free_port, stop

EAB_KEY_ID = "kid-1"
EAB_MAC_KEY = "bWFjLWtleS1vZi10aGUtdGVzdC1jYS0wMTIzNDU2Nzg5"


class Pebble:
    """The CA, which resolves names at the zone's secondary, and sends HTTP-01 requests to `http_port`.

    It forgets its accounts, orders and root when it stops, so `paused` simulates an outage.
    """

    def __init__(self, package: Package, folder: Path, *, lifetime_seconds=3600, needs_eab=False, **environment: str):
        self.port, self._management_port, self.http_port = free_port(), free_port(), free_port()
        self.directory_url = f"https://127.0.0.1:{self.port}/dir"
        self._package, self._folder = package, folder
        self._environment = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0", **environment}
        self._process = None
        self._log = folder / "pebble.log"
        self._log.touch()
        ca = SampleCA("Pebble's listener", now=time.time())
        listener = ca.issue("pebble", names=[x509.IPAddress(ip_address("127.0.0.1"))], usages=())
        self.listener_ca_pem = ca.pem
        """The CA of the directory's own certificate. `fetch_root` returns that of the issued ones."""
        self.listener_ca_file = folder / "pebble-ca.pem"
        self.listener_ca_file.write_text(ca.pem)
        (folder / "pebble.pem").write_text(listener.pem + listener.key_pem)
        settings = {
            "listenAddress": f"127.0.0.1:{self.port}",
            "managementListenAddress": f"127.0.0.1:{self._management_port}",
            "certificate": str(folder / "pebble.pem"),
            "privateKey": str(folder / "pebble.pem"),
            "httpPort": self.http_port,
            "tlsPort": free_port(),
            "certificateValidityPeriod": lifetime_seconds,
            "externalAccountBindingRequired": needs_eab,
            "externalAccountMACKeys": {EAB_KEY_ID: EAB_MAC_KEY},
        }
        (folder / "pebble.json").write_text(json.dumps({"pebble": settings}))

    def start(self) -> None:
        arguments = ["-strict", "-config", str(self._folder / "pebble.json"), "-dnsserver", f"{SECONDARY}:53"]
        self._process = start_program(self._package, self._log, arguments, **self._environment)
        wait_for(lambda: self._try_get(self.directory_url) and self.fetch_root(), self.read_log)

    def stop(self) -> None:
        if self._process is not None:
            stop(self._process)
            self._process = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_) -> None:
        self.stop()

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def read_log(self) -> str:
        return self._log.read_text()

    def count_orders(self) -> int:
        return self.read_log().count("Added order ")

    def count_certificates(self) -> int:
        return self.read_log().count("Issued certificate serial")

    def fetch_root(self) -> str:
        return self._try_get(f"https://127.0.0.1:{self._management_port}/roots/0")

    def fetch_status(self, serial: int) -> str:
        """Return `Valid` or `Revoked`."""
        url = f"https://127.0.0.1:{self._management_port}/cert-status-by-serial/{serial:x}"
        return json.loads(self._try_get(url))["Status"]

    def _try_get(self, url: str) -> str:
        context = ssl.create_default_context(cadata=self.listener_ca_pem)
        context.verify_flags = ssl.VERIFY_DEFAULT
        with suppress(OSError), urllib.request.urlopen(url, context=context, timeout=10) as response:
            return response.read().decode()
        return ""
