"""Jobs on a folder of KV secrets."""

import json
from itertools import count, pairwise, repeat

from benchmarks.jobs.job import Bound, Job, Rounds, list_secrets, list_writes
from benchmarks.jobs.workspace import Workspace, open_workspace
from benchmarks.macro.peers import THEIRS

RULES = """
path "sys/move"      { capabilities = ["update"] }
path "sys/undo"      { capabilities = ["update"] }
path "+/data/*"      { capabilities = ["create", "read", "update", "delete"] }
path "+/metadata/*"  { capabilities = ["create", "read", "update", "delete", "list"] }
"""
"""The server checks these for every secret, which it would not do for a root token."""


def send_writes(space: Workspace, size: int) -> Rounds:
    for number in count():
        yield space.plan_requests(list_writes(f"kv/data/app{number}", size))


def send_reads(space: Workspace, size: int) -> Rounds:
    writes = list_writes("kv/data/app", size)
    space.prepare(writes)
    return repeat(space.plan_requests(("GET", path, None) for _, path, _ in writes))


def send_listings(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    folders = {name.partition("/")[0] for name, _ in list_secrets(size)}
    return repeat(space.plan_requests(("LIST", f"kv/metadata/app/{folder}", None) for folder in folders))


def import_files(space: Workspace, size: int) -> Rounds:
    for name, data in list_secrets(size):
        file = space.directory / "in" / f"{name}.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(data))
    for number in count():
        yield space.plan_command(f"kv import -yes kv/app{number}/ in", VAULT_TOKEN=space.peer.token)


def export_files(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    for number in count():
        yield space.plan_command(f"kv export -yes kv/app/ out{number}", VAULT_TOKEN=space.peer.token)


def run_program(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    return repeat(space.plan_command("run -path=kv/app/ true", VAULT_TOKEN=space.peer.token))


def find_secret(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    return repeat(space.plan_command("kv find key77", VAULT_TOKEN=space.create_token(RULES)))


def move_folder(space: Workspace, size: int, mounts: tuple[str, str] = ("kv", "kv")) -> Rounds:
    space.mount_kv("other")
    space.prepare(list_writes("kv/data/app0", size))
    token = space.create_token(RULES)
    for source, target in pairwise(f"{mounts[number % 2]}/app{number}/" for number in count()):
        yield space.plan_command(f"kv move -yes {source} {target}", VAULT_TOKEN=token)


def move_between_mounts(space: Workspace, size: int) -> Rounds:
    return move_folder(space, size, ("kv", "other"))


def undo_writes(space: Workspace, size: int) -> Rounds:
    writes = list_writes("kv/data/app", size)
    space.prepare(writes)
    moment = space.write("kv/data/marker", data={})["data"]["created_time"]
    token = space.create_token(RULES)
    while True:
        space.prepare((method, path, {"data": {"PASSWORD": "wrong"}}) for method, path, _ in writes)
        yield space.plan_command(f"kv undo -to={moment} -yes kv/app/", VAULT_TOKEN=token)


def import_server(space: Workspace, size: int) -> Rounds:
    """Import from OpenBao, whose CPU time is not counted. Each round finds one more mount there."""
    source = space.cleanup.enter_context(open_workspace(THEIRS, space.directory / "source", 0))
    (space.directory / "source.token").write_text(source.peer.cluster.token)
    for path in ("sys/mounts/kv", "sys/mounts/transit", "sys/auth/userpass", "sys/policies/acl/bench"):
        source.peer.request("DELETE", path)
    flags = f"-from={source.environment['VAULT_ADDR']} -from-ca-cert={source.environment['VAULT_CACERT']}"
    for number in count():
        source.mount_kv(f"old{number}")
        source.prepare(list_writes(f"old{number}/data/app", size))
        yield space.plan_command(f"operator import -yes {flags} -from-token-file=source.token -state=state{number}")
        source.peer.request("DELETE", f"sys/mounts/old{number}")


WRITES = Bound("the same writes on eight connections", send_writes)
READS = Bound("as many reads on eight connections", send_reads)
LISTINGS = Bound("the listings of the subfolders", send_listings)

JOBS = (
    Job("import", "`kv import`", "secrets", 1000, 10_000, import_files, WRITES, 0.22),
    Job("import-distant", "`kv import`", "secrets", 200, 2000, import_files, READS, 0.22, round_trip_ms=20),
    Job("export", "`kv export`", "secrets", 1000, 10_000, export_files, READS),
    Job("export-distant", "`kv export`", "secrets", 200, 2000, export_files, READS, round_trip_ms=20),
    Job("run", "`run` with a folder", "secrets", 500, 50, run_program, READS),
    Job("run-distant", "`run` with a folder", "secrets", 200, 20, run_program, READS, 0.45, round_trip_ms=20),
    Job("find", "`kv find`", "secrets", 2000, 20_000, find_secret, LISTINGS),
    Job("move", "`kv move`", "secrets", 5000, 500, move_folder, WRITES),
    Job("move-mount", "`kv move` to another mount", "secrets", 5000, 500, move_between_mounts, WRITES),
    Job("undo", "`kv undo`", "secrets", 500, 5000, undo_writes, WRITES),
    Job("import-server", "`operator import`", "secrets", 500, 5000, import_server, WRITES),
)
