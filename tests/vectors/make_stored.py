"""Record a stored record of each type as the first release wrote it, and the responses that it built from them.

Run `python tests/vectors/make_stored.py > tests/vectors/stored.json`. The imports inside the functions load that
release from the repository's history, so they use its names: do not rename them with today's code.
"""

import asyncio
import json
import sys
import tempfile
from base64 import b64encode
from contextlib import redirect_stdout
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

import msgspec
from support.samples.stored import READS, WRITES, insert_ids
from support.servers import released

NOW = 1_700_000_000.0


async def record():
    """Return all stored records by path, and the responses."""
    from strongroom_node.core.core import CoreConfig

    from strongroom_cluster.store import open_store
    from strongroom_node.assembly import make_core
    from strongroom_node.sdk.request import Operation, Request
    from strongroom_node.seals.registry import make_seal
    from strongroom_storage.errors import FrameInvalid

    core = make_core(
        open_store(None, clock=lambda: NOW), make_seal("shamir"), CoreConfig(dev_root_token="root"), lambda: NOW
    )
    await core.start()
    await core.make_development()
    ids = {}

    async def send(operation, path, data):
        request = Request(Operation(operation), path, data, id="r", token="root", remote_address="127.0.0.1")
        request.wrap_ttl = 3600.0 if path == "sys/wrapping/wrap" else 0.0
        return await core.handle(request)

    for path, body in WRITES.items():
        response = await send("update", path.strip(), insert_ids(body, ids))
        data = (response and response.data) or {}
        ids[path] = data.get("id") or data.get("method_id")
        if path == "sys/auth/userpass":
            ids["userpass"] = (await send("read", "sys/auth", {})).data["userpass/"]["accessor"]
        if path == "sys/wrapping/wrap":
            ids["wrapped"] = response.wrap_info.token
        if path == "auth/token/create/batch":
            ids["batch"] = response.auth.client_token
        if path == "ssh/creds/otp":
            ids["lease"] = response.secret.lease_id
    methods = [f"identity/mfa/method/{ids[f'identity/mfa/method/{kind}']}" for kind in ("totp", "duo")]
    responses = {path: to_json(await send("read", path, {})) for path in (*READS, *methods)}
    for path, data in {
        "auth/token/lookup": {"token": "of-ann"},
        "auth/token/lookup ": {"token": "periodic"},
        "auth/token/lookup  ": {"token": ids["batch"]},
        "sys/leases/lookup": {"lease_id": ids["lease"]},
        "auth/approle/role/web/secret-id/lookup": {"secret_id": "web-secret-id"},
        "sys/wrapping/lookup": {"token": ids["wrapped"]},
    }.items():
        responses[path] = {"given": data, **to_json(await send("update", path.strip(), data))}
    whole, stored = core.barrier.whole, {}
    for path in whole.walk():
        try:
            stored[path] = whole.get(path)
        except FrameInvalid:  # what opens the barrier itself
            continue
    stored |= encode_cluster_records()
    await core.stop()
    return {
        "provenance": f"commit {released.FIRST}, by tests/vectors/make_stored.py",
        "records": {path: b64encode(value).decode() for path, value in stored.items()},
        "answers": responses,
    }


def to_json(response):
    """Return a response as JSON."""
    return {"data": response.data} if response.raw is None else {"raw": json.loads(response.raw.body)}


def encode_cluster_records():
    """Return records that only a node with peers, or with audit devices, writes."""
    from msgspec import msgpack
    from strongroom_node.ha.authority import StoredAuthority
    from strongroom_node.ha.auto_snapshots import Outcome, Schedule

    from strongroom_cluster.autopilot import AutopilotConfig
    from strongroom_node.audit.anchors import Anchor
    from strongroom_node.audit.table import Device
    from strongroom_node.ha import roster  # the module's name in the first release

    device = Device(uuid="u", path="file/", type="file", options={"file_path": "/var/log/a"}, salt=b"s")
    records = {
        "core/raft/nodes/n1": roster.NodeRecord(api_address="https://n1:8200", cluster_address="n1:8201", version="1"),
        "core/raft/authorities": [StoredAuthority(certificate=b"c", key=b"k", made=NOW)],
        "core/raft/autopilot": AutopilotConfig(min_quorum=3),
        "core/raft/snapshot-auto/daily": Schedule(interval=86400, storage_type="local", local_max_space=1 << 30),
        "core/raft/snapshot-status/daily": Outcome(errors=1, tried=NOW, error="full"),
        "core/audit/devices": {"file/": device},
        "core/audit/chains/c/2023-11-14": Anchor(node="n1", device="file/", number=7, hash="h", time=NOW),
    }
    return {path: msgpack.encode(value) for path, value in records.items()}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        released.unpack(Path(directory))
        sys.path[:0] = [str(Path(directory, layer)) for layer in released.LAYERS]
        with redirect_stdout(sys.stderr):  # the release logs to standard output
            recording = asyncio.run(record())
    text = json.dumps(json.loads(msgspec.json.encode(recording)), indent=1, sort_keys=True, ensure_ascii=False)
    print(text)
