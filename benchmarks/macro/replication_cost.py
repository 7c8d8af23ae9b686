"""Count the instructions of a KV write on a primary, without replication and with a secondary. Needs valgrind.

A real secondary pulls by the clock, and valgrind slows only the primary. This program therefore takes the secondary's
place on the link, and pulls after a fixed number of writes.
"""

import argparse
import itertools
import os
import shutil
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from msgspec import msgpack
from support.harness.clusters.sites import DR

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro.callgrind import BURST_REQUESTS, WINDOW_REQUESTS, CountedNode, run_counted_node
from benchmarks.macro.peers import TIMEOUT_SECONDS, Peer
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES, REQUEST, RESPONSE, LinkKeys
from strongroom_cluster.shipping.session import KeyAgreement, LinkSession
from strongroom_node.sites import messages
from strongroom_node.sites.context import hash_keyring
from strongroom_node.sites.receiver import PULL_INTERVAL_SECONDS
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.crypto.aead import KEY_BYTES

ADDED_PERCENT_MAX_BY_RATE = {100: 20.0, 500: 20.0, 2000: 20.0}

LONE_RATE = 100
"""At this rate, most writes are committed one by one."""


class ScriptedSecondary:
    """Enables replication on a node, activates a link, starts a link session, and discards what it pulls."""

    def __init__(self, primary: Peer) -> None:
        primary.request("POST", DR + "primary/enable")
        wrapped = primary.request("POST", DR + "primary/secondary-token", {"id": "bench"})
        self._token = messages.decode_token(wrapped["wrap_info"]["token"])
        self._connection = HTTPConnection(*primary.targets("leader")[0], timeout=TIMEOUT_SECONDS)
        self._keys = LinkKeys(os.urandom(LINK_KEYS_BYTES))
        self._site_status = messages.SiteStatus("bench", "stream-wals", (self._token.timeline,), (), LATEST_FORMAT)
        self._position, self._keyring_hash, self._replay_nonce = self._token.timeline.start, b"", b""
        self._session: LinkSession | None = None
        self._call(messages.Announce())  # obtains the first replay nonce
        self._call(messages.Activate(self._token.secret))
        agreement = KeyAgreement(self._keys.public, self._token.public_keys, os.urandom(KEY_BYTES))
        response = self._call(messages.Announce(), agreement.key_share)
        self._session = agreement.derive_client_session(response.key_share, time.monotonic())

    def pull(self) -> None:
        """Pull the commands since the previous call. Exits unless there are some, and they reach the log's end."""
        pull_response = self._call(messages.Pull(self._position, self._keyring_hash, may_wait=True)).body
        if not (
            isinstance(pull_response, messages.PullResponse) and pull_response.commands and pull_response.is_complete
        ):
            raise SystemExit(f"the primary did not ship its writes: {getattr(pull_response, 'reason', pull_response)}")
        self._position = pull_response.position
        if pull_response.keyring:
            self._keyring_hash = hash_keyring(Keyring.decode(pull_response.keyring))

    def close(self) -> None:
        self._connection.close()

    def _call(self, body: messages.RequestBody, key_share: bytes = b"") -> messages.LinkResponse:
        session, primary_keys = self._session, self._token.public_keys
        request = msgpack.encode(
            messages.LinkRequest(os.urandom(16), self._replay_nonce, self._site_status, body, key_share)
        )
        message = session.seal(request) if session else self._keys.seal(primary_keys, REQUEST, request)
        self._connection.request("POST", f"/v1/{messages.LINK_PATH}", message, {"Content-Type": messages.MEDIA_TYPE})
        encrypted = self._connection.getresponse().read()
        plaintext = session.open(encrypted) if session else self._keys.open(primary_keys, RESPONSE, encrypted)
        response = msgpack.decode(plaintext, type=messages.LinkResponse)
        self._replay_nonce = response.replay_nonce
        return response


def count_writes(node: CountedNode) -> list[Figure]:
    """Count the same writes without replication, and with two pull intervals, whose difference is a pull's cost."""
    requests = node.prepare_workload("kv-write")
    node.start_counting()
    alone = node.count_instructions(requests, is_audited=False)
    lone = node.count_instructions(requests, is_audited=False, connections=1)
    with closing(ScriptedSecondary(node.peer)) as secondary:

        def count_with_pulls(writes_per_pull: int, connections: int = BURST_REQUESTS) -> float:
            written = itertools.count(connections, connections)
            return node.count_instructions(
                requests,
                is_audited=False,
                connections=connections,
                after_burst=lambda: None if next(written) % writes_per_pull else secondary.pull(),
            )

        frequent, rare = count_with_pulls(BURST_REQUESTS), count_with_pulls(WINDOW_REQUESTS)
        lone_with_pulls = count_with_pulls(WINDOW_REQUESTS, connections=1)
    per_pull = (frequent - rare) / (1 / BURST_REQUESTS - 1 / WINDOW_REQUESTS)
    per_write = rare - per_pull / WINDOW_REQUESTS - alone
    per_lone_write = lone_with_pulls - per_pull / WINDOW_REQUESTS - lone
    figures: list[Figure] = [
        ("Instructions per write without replication", round(alone, -3), 0.0),
        ("Instructions added per write, without the pull's fixed cost", round(per_write, -3), 0.0),
        ("Instructions per pull, fixed", round(per_pull, -4), 0.0),
    ]
    for rate, target in ADDED_PERCENT_MAX_BY_RATE.items():
        added = per_write + per_pull / (rate * PULL_INTERVAL_SECONDS)
        figures.append((f"Added at {rate:,} writes per second, %", round(100 * added / alone, 1), target))
    added = per_lone_write + per_pull / (LONE_RATE * PULL_INTERVAL_SECONDS)
    figures.append(
        (f"Added at {LONE_RATE} writes per second that share no batch, %", round(100 * added / lone, 1), 0.0)
    )
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks replication-cost", description=__doc__)
    parser.add_argument("--keep", metavar="FILE", help="leave the profile with a secondary for callgrind_annotate")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    if shutil.which("callgrind_control") is None:
        raise SystemExit("valgrind is missing; install the package of that name")
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as folder, run_counted_node(results.PROJECT, Path(folder), "") as node:
        figures = count_writes(node)
        if options.keep:
            shutil.copy(node.last_profile, options.keep)
    method = (
        "One primary node runs under callgrind, without TLS, and takes KV writes of 1 KiB. A scripted secondary pulls"
        f" after every {BURST_REQUESTS} writes, and then after every {WINDOW_REQUESTS}. The percentages are computed"
        f" from these counts, for the {1 / PULL_INTERVAL_SECONDS:.0f} pulls per second of a real secondary."
    )
    title = "Cost of a secondary"
    return report_figures("replication-cost", title, method, machine, figures, write=not options.no_write)
