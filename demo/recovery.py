"""A guided demo: a cluster under load loses all three nodes and one seal's key, and is recovered from its archive.

`make demo-recovery` runs it. It stops its servers and deletes its files at the end.
"""

import secrets
import shutil
import signal
import subprocess
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import hvac
import hvac.exceptions
from load import Load, list_missing
from nodes import DemoFailed, Nodes

from demo import SERVES, print_detail, print_line, print_step, run_cli

ARCHIVE_INTERVAL_SECONDS = 1
LOAD_SECONDS = 3.5

STANZAS = """
enable_multiseal = true
seal "static" {{
  name           = "main"
  priority       = 1
  current_key_id = "1"
  current_key    = "file://{directory}/main.key"
}}
seal "static" {{
  name           = "spare"
  priority       = 2
  current_key_id = "1"
  current_key    = "file://{directory}/spare.key"
}}
snapshot_dirs = ["{directory}/bucket"]
"""


def start_cluster(nodes: Nodes) -> str:
    """Start and initialize three nodes, and return the root token."""
    first, *others = nodes.nodes
    nodes.start(first)
    client = hvac.Client(url=first.address, token="")
    client.token = client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
    nodes.active()
    client.write("sys/storage/raft/autopilot/configuration", server_stabilization_time="1s")
    client.sys.enable_secrets_engine("kv", "secret", options={"version": "2"})
    for node in others:
        nodes.start(node)
    nodes.wait_for_voters(client.token)
    return str(client.token)


def start_archive(nodes: Nodes, token: str, bucket: Path) -> None:
    """Schedule snapshots with a log archive, and wait for the first snapshot."""
    flags = (f"-to={bucket}", f"-archive-interval={ARCHIVE_INTERVAL_SECONDS}s")
    print_detail(run_cli(nodes.active().address, token, "operator", "backup", "schedule", "daily", *flags))


def destroy_under_load(nodes: Nodes, token: str, key_file: Path) -> tuple[Load, float]:
    """Kill all nodes while clients write, and delete their data and a key. Return the load and the time of its end."""
    load = Load(nodes.nodes, token)
    load.start()
    try:
        time.sleep(LOAD_SECONDS)
        for node in nodes.nodes:
            nodes.kill(node)
    finally:
        load.stop()
    if not load.acknowledged:
        raise DemoFailed("no write was acknowledged")
    for node in nodes.nodes:
        shutil.rmtree(node.folder / "data")
        (node.folder / "data").mkdir(mode=0o700)
    key_file.unlink()
    print_detail(f"{len(load.acknowledged):,} writes were acknowledged. Only the bucket and spare.key are left.")
    return load, max(load.acknowledged.values())


def recover_cluster(nodes: Nodes, token: str, bucket: Path) -> float:
    """Recover the first node, let the others join, and return the seconds until the first one served."""
    first, *others = nodes.nodes
    start_time = time.monotonic()
    arguments = ("operator", "recover", f"-config={first.folder}/server.hcl", f"-from={bucket}", "-yes")
    print_detail(run_cli(first.address, "", *arguments))
    nodes.start(first)
    nodes.active()
    seconds = time.monotonic() - start_time
    for node in others:
        nodes.start(node)
    nodes.wait(lambda: all(node.health() in SERVES for node in nodes.nodes), "the other nodes have joined")
    run_cli(first.address, token, "operator", "activate", "-yes")
    return seconds


def report_loss(nodes: Nodes, load: Load, end_time: float, recovery_seconds: float) -> None:
    """Read every acknowledged write. Raises DemoFailed if one is missing although a later one is present."""
    missing = set(list_missing(load.acknowledged, nodes.active(), load.token))
    total = len(load.acknowledged)
    if len(missing) == total:
        raise DemoFailed("no write was recovered")
    for path in missing:
        writer, _, number = path.rpartition("-")
        if (successor := f"{writer}-{int(number) + 1}") in load.acknowledged and successor not in missing:
            raise DemoFailed(f"{path} is missing, but a later write was recovered")
    print_detail(f"recovered  {total - len(missing):,} of {total:,} acknowledged writes")
    if missing:
        seconds = end_time - min(load.acknowledged[path] for path in missing)
        print_detail(f"lost       the last {len(missing):,}, all from the final {seconds:.2f} s")
    else:
        print_detail("lost       nothing")
    print_detail(f"took       {recovery_seconds:.1f} s, from `operator recover` until the first node served")


def run(directory: Path, nodes: Nodes) -> None:
    bucket = directory / "bucket"
    bucket.mkdir()
    for name in ("main", "spare"):
        (directory / f"{name}.key").write_text(secrets.token_hex(32))

    print_step(1, "Start three nodes with two seals, either of which unseals")
    token = start_cluster(nodes)
    print_step(2, "Archive the log every second. The bucket is a directory here")
    start_archive(nodes, token, bucket)
    print_step(3, "Prove the backup with a drill")
    flags = (f"-config={nodes.nodes[0].folder}/server.hcl", f"-from={bucket}", "-yes")
    print_detail(run_cli(nodes.active().address, token, "operator", "drill", "recovery", *flags))
    print_step(4, "Under load, kill all three nodes, and delete their disks and the key of the seal main")
    load, end_time = destroy_under_load(nodes, token, directory / "main.key")
    print_step(5, "Recover, start three new nodes, and activate them")
    recovery_seconds = recover_cluster(nodes, token, bucket)
    print_step(6, "Read every acknowledged write, with the old token")
    report_loss(nodes, load, end_time, recovery_seconds)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    with TemporaryDirectory(prefix="strongroom-demo-") as name:
        directory = Path(name).resolve()
        nodes = Nodes.create(directory / "nodes", STANZAS.format(directory=directory))
        try:
            run(directory, nodes)
        except (DemoFailed, OSError, subprocess.SubprocessError, hvac.exceptions.VaultError) as error:
            raise SystemExit(f"{nodes.logs()}\n\nThe demo failed: {error}") from None
        except KeyboardInterrupt:
            raise SystemExit("\nThe demo was interrupted.") from None
        finally:
            nodes.stop()
    print_line("\nThe servers are stopped, and their files deleted. Next, read docs/operations/disaster-recovery.md.")


if __name__ == "__main__":
    main()
