"""A guided demo: three nodes form a cluster, lose their leader under load, repair a store, and serve an agent.

`make demo` runs it on Raft storage, and `make demo ARGS=--postgresql` on PostgreSQL. Both leave the servers running,
and `make stop-demo` stops them. Their files are in run/demo/.
"""

import argparse
import asyncio
import json
import os
import subprocess
import textwrap
import time
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

import asyncpg
import hvac
import hvac.exceptions
from load import Load, list_missing
from nodes import BINARY, PROJECT, DemoFailed, Node, Nodes, stop_left_over
from postgres import ADMIN, PASSWORD, Postgres, find_programs, running_postgres

RUN = PROJECT / "run" / "demo"
SHARES, THRESHOLD = 5, 3
LOAD_SECONDS = 1.5  # before the leader is killed, and after
SERVES = {200, 429}  # as the active node or a standby, which may change on a busy machine

POLICY = """\
path "secret/data/team/*"     { capabilities = ["create", "read", "update"] }
path "secret/metadata/team/*" { capabilities = ["list"] }
"""
CREATION = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
AGENT_CONFIGURATION = """\
vault {
  address = "ADDRESS"
}
auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"
    }
  }
}
template {
  destination = "app.conf"
  contents    = <<END
password = {{ with secret "secret/team/db" }}{{ .Data.data.password }}{{ end }}
END
}"""


def print_line(text: str) -> None:
    print(text, flush=True)


def print_step(number: int, title: str) -> None:
    print_line(f"\n{number}. {title}")


def print_detail(text: str) -> None:
    for line in text.rstrip().splitlines():
        print_line(f"     {line}".rstrip())


def execute_cli(address: str, token: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("VAULT_", "BAO_"))}
    environment |= {"VAULT_ADDR": address, "VAULT_TOKEN": token}
    return subprocess.run(
        [BINARY, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
    )


def run_cli(address: str, token: str, *arguments: str, shown: str = "") -> str:
    """Print and run a CLI command, and return its output. `shown` replaces arguments that must not be printed."""
    print_line(f"     $ strongroom {shown or ' '.join(arguments)}")
    result = execute_cli(address, token, *arguments)
    if result.returncode != 0:
        raise DemoFailed(
            f"`strongroom {shown or arguments[0]}` exited with {result.returncode}: {result.stderr.strip()}"
        )
    return result.stdout


def print_health(nodes: Nodes, token: str, expected_code: str) -> None:
    """Print the whole output of `operator health`, once it lists a problem that the demo has caused."""
    outputs: list[str] = []

    def is_listed() -> bool:
        outputs.append(execute_cli(nodes.balancer_address, token, "operator", "health").stdout)
        return expected_code in outputs[-1]

    print_line("     $ strongroom operator health")
    nodes.wait(is_listed, f"`operator health` lists {expected_code}")
    print_detail(textwrap.indent(outputs[-1].replace(f"{PROJECT}/", ""), "  "))


# --- The steps ---------------------------------------------------------------------------------


def start_first(nodes: Nodes) -> None:
    first = nodes.nodes[0]
    print_detail((first.folder / "server.hcl").read_text())
    nodes.start(first)
    print_detail(f"\nlistening at {first.address}, process {nodes.pid(first.name)}, not initialized yet")


def initialize(nodes: Nodes) -> tuple[list[str], str]:
    init_result = hvac.Client(url=nodes.nodes[0].address).sys.initialize(
        secret_shares=SHARES, secret_threshold=THRESHOLD
    )
    shares, token = init_result["keys_base64"], init_result["root_token"]
    nodes.write_private("unseal-shares", "\n".join(shares))
    nodes.write_private("token", token)
    print_detail(f"The root key now exists only as {SHARES} shares, any {THRESHOLD} of which unseal a node.")
    print_detail("In production each goes to a different key holder; here they are in run/demo/unseal-shares.")
    return shares, token


def unseal(node: Node, shares: list[str]) -> None:
    for number, share in enumerate(shares[:THRESHOLD], 1):
        shown = f"operator unseal <share {number}>"
        status = json.loads(run_cli(node.address, "", "operator", "unseal", "-format=json", share, shown=shown))
        print_detail(
            "  unsealed" if not status["sealed"] else f"  sealed, {status['progress']} of {status['t']} shares"
        )


def start_the_others(nodes: Nodes, shares: list[str], token: str) -> None:
    """Start the other nodes on a database storage, where every unsealed node is a member."""
    for node in nodes.nodes[1:]:
        nodes.start(node)
        print_line("")
        print_detail(f"{node.name} found the cluster in the database, and is unsealed with the same shares:")
        unseal(node, shares)
        nodes.wait(lambda node=node: node.health() in SERVES, f"{node.name} serves")
    print_line("")
    print_detail(run_cli(nodes.nodes[0].address, token, "operator", "members"))


def join_the_others(nodes: Nodes, shares: list[str], token: str) -> None:
    first = nodes.nodes[0]
    nodes.wait(lambda: first.health() == 200, "node-1 is active")
    run_cli(first.address, token, "operator", "raft", "autopilot", "set-config", "-server-stabilization-time=1s")
    for node in nodes.nodes[1:]:
        nodes.start(node)
        nodes.wait(lambda node=node: node.health() == 503, f"{node.name} found the cluster")
        print_line("")
        print_detail(f"{node.name} was started with `retry_join`, and joins once it is unsealed with the same shares:")
        unseal(node, shares)
        nodes.wait(lambda node=node: node.health() in SERVES, f"{node.name} serves")
    nodes.wait_for_voters(token)
    print_line("")
    print_detail(run_cli(first.address, token, "operator", "raft", "list-peers"))


def write_and_read_with_hvac(nodes: Nodes, token: str, password: str) -> None:
    writer, reader = (hvac.Client(url=node.address, token=token) for node in nodes.nodes[1:])
    writer.sys.enable_secrets_engine("kv", path="secret", options={"version": "2"})
    writer.secrets.kv.v2.create_or_update_secret("team/db", {"user": "app", "password": "first"})
    written = writer.secrets.kv.v2.create_or_update_secret("team/db", {"user": "app", "password": password})
    print_detail(f"wrote secret/team/db through node-2, a standby: version {written['data']['version']}")
    for version in (1, 2):
        secret = reader.secrets.kv.v2.read_secret_version("team/db", version=version, raise_on_deleted_version=True)
        print_detail(f"read version {version} through node-3, a standby too: {secret['data']['data']}")
    if secret["data"]["data"]["password"] != password:
        raise DemoFailed("hvac read a value other than the one that was written")


def use_a_limited_token(nodes: Nodes, token: str) -> None:
    client = hvac.Client(url=nodes.nodes[0].address, token=token)
    client.sys.create_or_update_policy("team", POLICY)
    limited_token = client.auth.token.create(policies=["team"], ttl="1h")["auth"]["client_token"]
    print_detail(POLICY)
    print_line("")
    limited = hvac.Client(url=nodes.nodes[2].address, token=limited_token)
    keys = limited.secrets.kv.v2.list_secrets("team")["data"]["keys"]
    print_detail(f"a token with this policy lists secret/team/: {keys}")
    try:
        limited.secrets.kv.v2.delete_latest_version_of_secret("team/db")
    except hvac.exceptions.Forbidden:
        print_detail("and may not delete: permission denied")
    else:
        raise DemoFailed("a token without the capability could delete")


def read_with_command_line(address: str, token: str, password: str) -> None:
    print_detail(run_cli(address, token, "kv", "get", "-mount=secret", "team/db"))
    print_line("")
    if run_cli(address, token, "kv", "get", "-mount=secret", "-field=password", "team/db").strip() != password:
        raise DemoFailed("the CLI read a value other than the one that was written")
    print_detail(password)


def kill_the_leader(nodes: Nodes, shares: list[str], token: str) -> None:
    load = Load(nodes.nodes, token)
    load.start()
    try:
        time.sleep(LOAD_SECONDS)
        leader = nodes.active()
        before = len(load.acknowledged)
        killed = time.monotonic()
        nodes.kill(leader)
        print_detail(f"{before} writes acknowledged; {leader.name}, the leader, is killed (SIGKILL)")
        active = nodes.active()
        time.sleep(LOAD_SECONDS)
    finally:
        load.stop()
    gap = load.longest_gap(killed) * 1000
    after = len(load.acknowledged) - before
    if not after:
        raise DemoFailed("no write was acknowledged after the leader was killed")
    print_detail(f"{active.name} took over: the longest time without an acknowledged write was {gap:.0f} ms")
    print_detail(f"{after} writes acknowledged since; {load.retried} got no response, and were retried on another node")
    print_line("")
    print_health(nodes, token, "node_unreachable")
    print_line("")
    nodes.start(leader)
    nodes.wait(lambda: leader.health() == 503, f"{leader.name} is back, sealed")
    print_detail(f"{leader.name} is restarted:")
    unseal(leader, shares)
    nodes.wait(lambda: leader.health() in SERVES, f"{leader.name} serves again")
    for node in nodes.nodes:
        missing_paths = list_missing(load.acknowledged, node, token)
        if missing_paths:
            raise DemoFailed(
                f"{len(missing_paths)} acknowledged writes are missing on {node.name}: {missing_paths[:3]}"
            )
    print_detail(
        f"all {len(load.acknowledged)} acknowledged writes are readable through each of the {len(nodes.nodes)} nodes"
    )


def corrupt_a_store(nodes: Nodes, shares: list[str], token: str) -> None:
    active = nodes.active()
    node = next(node for node in nodes.nodes if node is not active)
    nodes.kill(node)
    (file,) = (node.folder / "data").rglob("store/data.mdb")
    file.write_bytes(file.read_bytes().replace(b"sys/policy/acl/team", b"sys/policy/acl/teal"))
    print_detail(f"{node.name} is killed, and a bit flips in its store: the policy `team` is now called `teal`")
    nodes.start(node)
    log_lines = (nodes.run / f"{node.name}.log").read_text().splitlines()
    repair_lines = [line for line in log_lines if "is corrupt" in line]
    if not repair_lines:
        raise DemoFailed(f"{node.name} did not notice the corruption")
    print_detail("It is restarted, and logs this before it accepts a connection:")
    print_detail(textwrap.indent(textwrap.fill(repair_lines[-1].replace(f"{node.folder}/", ""), 110), "  "))
    unseal(node, shares)
    nodes.wait(lambda: node.health() in SERVES, f"{node.name} serves again")
    policies = run_cli(node.address, token, "policy", "list").split()
    if "team" not in policies or "teal" in policies:
        raise DemoFailed(f"{node.name} serves from its corrupt store")
    print_detail(f"  {', '.join(policies)}")
    print_detail(run_cli(node.address, token, "operator", "raft", "verify"))


def generate_database_credentials(address: str, token: str) -> None:
    folder = find_programs()
    if folder is None:
        print_detail("skipped: PostgreSQL is not installed (Debian: apt install postgresql)")
        return
    with running_postgres(folder) as port:
        client = hvac.Client(url=address, token=token)
        client.sys.enable_secrets_engine("database")
        client.write_data(
            "database/config/demo",
            data={
                "plugin_name": "postgresql-database-plugin",
                "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{port}/postgres",
                "username": ADMIN,
                "password": PASSWORD,
                "allowed_roles": "*",
            },
        )
        client.write_data("database/roles/app", data={"db_name": "demo", "creation_statements": CREATION})
        credentials = client.read("database/creds/app")
        user = {"user": credentials["data"]["username"], "password": credentials["data"]["password"]}
        username = asyncio.run(query_current_user(port, **user))
        print_detail(f"a client reads database/creds/app, and logs in to PostgreSQL as {username}")
        client.sys.revoke_lease(credentials["lease_id"])
        try:
            asyncio.run(query_current_user(port, **user))
        except asyncpg.InvalidPasswordError:
            print_detail("revoking the lease drops that user")
        else:
            raise DemoFailed("a user could log in after its lease was revoked")
        client.sys.disable_secrets_engine("database")


async def query_current_user(port: int, **user: str) -> str:
    """Log in, and return the name that PostgreSQL has for the user."""
    session = await asyncpg.connect(host="127.0.0.1", port=port, database="postgres", **user)
    try:
        return str(await session.fetchval("SELECT current_user"))
    finally:
        await session.close()


def check_storage(nodes: Nodes, password: str, token: str, database: Postgres | None) -> None:
    folders = [node.folder / "data" for node in nodes.nodes] + ([database.home / "data"] if database else [])
    content = []
    for path in (Path(parent, name) for folder in folders for parent, _, names in os.walk(folder) for name in names):
        with suppress(FileNotFoundError):  # the running servers delete files
            if path.is_file():
                content.append(path.read_bytes())
    if any(secret.encode() in part for part in content for secret in (password, token)):
        raise DemoFailed("a secret is stored in plaintext")
    size = sum(len(part) for part in content)
    print_detail(f"{size:,} bytes in {len(content)} files; neither the password nor the root token is in them")


def render_with_the_agent(nodes: Nodes, token: str, password: str) -> None:
    client = hvac.Client(url=nodes.balancer_address, token=token)
    client.sys.enable_auth_method("approle")
    client.auth.approle.create_or_update_approle("app", token_policies=["team"], token_ttl="1h")
    nodes.write_private("role-id", client.auth.approle.read_role_id("app")["data"]["role_id"])
    nodes.write_private("secret-id", client.auth.approle.generate_secret_id("app")["data"]["secret_id"])
    config = nodes.write_private("agent.hcl", AGENT_CONFIGURATION.replace("ADDRESS", nodes.balancer_address))
    print_detail(config.read_text())
    print_line("\n     $ strongroom agent -config=agent.hcl &")
    nodes.start_agent(config)
    file = nodes.run / "app.conf"
    nodes.wait(lambda: file.exists() and password in file.read_text(), "the agent writes its file")
    print_detail(f"  app.conf: {file.read_text()}")
    run_cli(nodes.balancer_address, token, "kv", "patch", "secret/team/db", "password=rotated")
    changed = time.monotonic()
    nodes.wait(lambda: "rotated" in file.read_text(), "the agent rewrites its file")
    print_detail(f"  app.conf: {file.read_text().strip()}   ({(time.monotonic() - changed) * 1000:.0f} ms later)")


def run(folder: Path | None = None) -> None:
    """Run the demo. `folder` holds the PostgreSQL programs, if that is the storage."""
    if stop_left_over(RUN):
        print_line("Stopped the servers of an earlier demo.")
    database = Postgres(folder) if folder else None
    nodes = Nodes.create(RUN, database=database.url if database else "")
    if database:
        nodes.start_database(database)
    password = "correct-horse-battery-staple"

    print_step(1, "Start a server with this configuration file")
    start_first(nodes)

    print_step(2, f"Initialize it: {SHARES} shares, threshold {THRESHOLD}")
    shares, token = initialize(nodes)

    print_step(3, "Unseal it with the CLI")
    unseal(nodes.nodes[0], shares)

    print_step(4, "Join two more nodes")
    (start_the_others if database else join_the_others)(nodes, shares, token)

    print_step(5, "Write through one node and read through another, with hvac")
    write_and_read_with_hvac(nodes, token, password)

    print_step(6, "Restrict a token with a policy")
    use_a_limited_token(nodes, token)

    print_step(7, "Read the same secret with the CLI, through the load balancer")
    nodes.start_balancer()
    read_with_command_line(nodes.balancer_address, token, password)

    print_step(8, "Kill the leader while clients write through all nodes")
    kill_the_leader(nodes, shares, token)

    print_step(9, "Corrupt a node's store, and watch it being repaired")
    corrupt_a_store(nodes, shares, token)

    print_step(10, "Generate dynamic database credentials, and revoke their lease")
    generate_database_credentials(nodes.balancer_address, token)

    print_step(11, "Check that the storage has no plaintext")
    check_storage(nodes, password, token, database)

    print_step(12, "Render the secret to a file with the agent, and update the secret")
    render_with_the_agent(nodes, token, password)

    print_step(13, "List the problems that remain")
    print_detail("The killed nodes are back. Unlike a production cluster, this one has no audit device and no backups:")
    print_health(nodes, token, "no_audit_device")
    print_next_steps(nodes)


def print_next_steps(nodes: Nodes) -> None:
    run_directory = RUN.relative_to(PROJECT)
    addresses = ", ".join(node.address for node in nodes.nodes)
    print_line(f"""
The servers and the agent keep running.
  address     {nodes.balancer_address}   (a load balancer in front of {addresses})
  web UI      {nodes.balancer_address}/ui/
  root token  in {run_directory}/token, readable by you only
  logs        {run_directory}/node-1.log and so on
  try         export VAULT_ADDR={nodes.balancer_address} VAULT_TOKEN=$(cat {run_directory}/token)
              .venv/bin/strongroom kv get -mount=secret team/db
              .venv/bin/strongroom operator health
  agent       keeps {run_directory}/app.conf current; try: .venv/bin/strongroom kv patch secret/team/db password=mine
  drill       {nodes.drill_command}
  stop        make stop-demo""")


def fail(error: Exception) -> NoReturn:
    nodes = Nodes.load(RUN)
    if nodes is not None:
        print_line("\nThe last lines of the servers' logs:")
        print_detail(nodes.logs())
        nodes.stop()
    raise SystemExit(f"\nThe demo failed: {error}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stop", action="store_true", help="stop the servers that an earlier run left")
    parser.add_argument("--postgresql", action="store_true", help="use PostgreSQL storage, if it is installed")
    options = parser.parse_args()
    if options.stop:
        print_line("The demo's servers are stopped." if stop_left_over(RUN) else "No demo server is running.")
        return
    folder = find_programs() if options.postgresql else None
    if options.postgresql and folder is None:
        print_line("PostgreSQL is not installed (Debian: apt install postgresql).")
        return
    try:
        run(folder)
    except (DemoFailed, OSError, subprocess.SubprocessError, hvac.exceptions.VaultError) as error:
        fail(error)


if __name__ == "__main__":
    main()
