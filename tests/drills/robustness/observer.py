"""Poll the cluster's problems through the load balancer, as `operator health -watch` does."""

import ssl
from collections import deque

from drills.robustness.model import ProblemList
from drills.robustness.site import Site

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.health import REQUEST_TIMEOUT_SECONDS, fetch_problems

POLL_INTERVAL_SECONDS = 1.0


class Observer:
    """One thread calls `poll`, and another `take_lists`."""

    def __init__(self, site: Site) -> None:
        self._site = site
        port, context = site.front.target.tls
        ca_pem = "".join(map(ssl.DER_cert_to_PEM_cert, context.get_ca_certs(binary_form=True)))
        settings = Settings(f"https://localhost:{port}", ca_cert_pem=ca_pem, timeout_seconds=REQUEST_TIMEOUT_SECONDS)
        self._client = SyncClient(settings, site.token)
        self._lists: deque[ProblemList] = deque()

    def poll(self) -> None:
        with self._client.keep_alive():
            entries = fetch_problems(self._client)
        severities = {entry["code"]: entry["severity"] for entry in reversed(entries)}  # the most severe is first
        self._lists.append(ProblemList(severities))

    def take_lists(self) -> list[ProblemList]:
        """Return the lists that were received since the last call."""
        return [self._lists.popleft() for _ in range(len(self._lists))]
