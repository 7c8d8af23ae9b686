"""A guided demo: three nodes form a cluster, lose their leader under load, and serve an agent.

`make demo` runs it on Raft storage, and `make demo ARGS=--postgresql` on PostgreSQL. Both leave the servers running,
and `make stop-demo` stops them. Their files are in run/demo/.
"""

import argparse
import asyncio
import json
import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

import asyncpg
import hvac
import hvac.exceptions
from load import Load, missing
from nodes import BINARY, PROJECT, DemoFailed, Node, Nodes, stop_left_over
from postgres import ADMIN, PASSWORD, Postgres, programs, running_postgres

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
  perms       = "0600"
  contents    = <<END
password = {{ with secret "secret/team/db" }}{{ .Data.data.password }}{{ end }}
END
}"""


def say(text: str) -> None:
    print(text, flush=True)


def step(number: int, title: str) -> None:
    say(f"\n{number}. {title}")


def detail(text: str) -> None:
    for line in text.rstrip().splitlines():
        say(f"     {line}".rstrip())


def command(address: str, token: str, *arguments: str, shown: str = "") -> str:
    """Run the command line and show it. `shown` replaces what must not be printed. Returns its output."""
    say(f"     $ strongroom {shown or ' '.join(arguments)}")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("VAULT_", "BAO_"))}
    environment |= {"VAULT_ADDR": address, "VAULT_TOKEN": token}
    answer = subprocess.run(
        [BINARY, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
    )
    if answer.returncode != 0:
        raise DemoFailed(
            f"`strongroom {shown or arguments[0]}` exited with {answer.returncode}: {answer.stderr.strip()}"
        )
    return answer.stdout


# --- The steps ---------------------------------------------------------------------------------


def start_first(nodes: Nodes) -> None:
    first = nodes.nodes[0]
    detail((first.folder / "server.hcl").read_text())
    nodes.start(first)
    detail(f"\nlistening at {first.address}, process {nodes.pid(first.name)}, not initialized yet")


def initialize(nodes: Nodes) -> tuple[list[str], str]:
    made = hvac.Client(url=nodes.nodes[0].address).sys.initialize(secret_shares=SHARES, secret_threshold=THRESHOLD)
    shares, token = made["keys_base64"], made["root_token"]
    nodes.write_private("unseal-shares", "\n".join(shares))
    nodes.write_private("token", token)
    detail(f"The root key now exists only as {SHARES} shares, any {THRESHOLD} of which unseal a node.")
    detail("In production each goes to a different key holder; here they are in run/demo/unseal-shares.")
    return shares, token


def unseal(node: Node, shares: list[str]) -> None:
    for number, share in enumerate(shares[:THRESHOLD], 1):
        shown = f"operator unseal <share {number}>"
        answer = json.loads(command(node.address, "", "operator", "unseal", "-format=json", share, shown=shown))
        detail("  unsealed" if not answer["sealed"] else f"  sealed, {answer['progress']} of {answer['t']} shares")


def start_the_others(nodes: Nodes, shares: list[str], token: str) -> None:
    """Start the other nodes on a database storage, where every unsealed node is a member."""
    for node in nodes.nodes[1:]:
        nodes.start(node)
        say("")
        detail(f"{node.name} found the cluster in the database, and is unsealed with the same shares:")
        unseal(node, shares)
        nodes.wait(lambda node=node: node.health() in SERVES, f"{node.name} serves")
    say("")
    detail(command(nodes.nodes[0].address, token, "operator", "members"))


def join_the_others(nodes: Nodes, shares: list[str], token: str) -> None:
    first = nodes.nodes[0]
    nodes.wait(lambda: first.health() == 200, "node-1 is active")
    command(first.address, token, "operator", "raft", "autopilot", "set-config", "-server-stabilization-time=1s")
    for node in nodes.nodes[1:]:
        nodes.start(node)
        nodes.wait(lambda node=node: node.health() == 503, f"{node.name} found the cluster")
        say("")
        detail(f"{node.name} was started with `retry_join`, and joins once it is unsealed with the same shares:")
        unseal(node, shares)
        nodes.wait(lambda node=node: node.health() in SERVES, f"{node.name} serves")
    nodes.wait_for_voters(token)
    say("")
    detail(command(first.address, token, "operator", "raft", "list-peers"))


def write_and_read_with_hvac(nodes: Nodes, token: str, password: str) -> None:
    writing, reading = (hvac.Client(url=node.address, token=token) for node in nodes.nodes[1:])
    writing.sys.enable_secrets_engine("kv", path="secret", options={"version": "2"})
    writing.secrets.kv.v2.create_or_update_secret("team/db", {"user": "app", "password": "first"})
    written = writing.secrets.kv.v2.create_or_update_secret("team/db", {"user": "app", "password": password})
    detail(f"wrote secret/team/db through node-2, a standby: version {written['data']['version']}")
    for version in (1, 2):
        found = reading.secrets.kv.v2.read_secret_version("team/db", version=version, raise_on_deleted_version=True)
        detail(f"read version {version} through node-3, a standby too: {found['data']['data']}")
    if found["data"]["data"]["password"] != password:
        raise DemoFailed("hvac read a value other than the one that was written")


def use_a_limited_token(nodes: Nodes, token: str) -> None:
    client = hvac.Client(url=nodes.nodes[0].address, token=token)
    client.sys.create_or_update_policy("team", POLICY)
    limited_token = client.auth.token.create(policies=["team"], ttl="1h")["auth"]["client_token"]
    detail(POLICY)
    say("")
    limited = hvac.Client(url=nodes.nodes[2].address, token=limited_token)
    keys = limited.secrets.kv.v2.list_secrets("team")["data"]["keys"]
    detail(f"a token with this policy lists secret/team/: {keys}")
    try:
        limited.secrets.kv.v2.delete_latest_version_of_secret("team/db")
    except hvac.exceptions.Forbidden:
        detail("and may not delete: permission denied")
    else:
        raise DemoFailed("a token without the capability could delete")


def read_with_command_line(address: str, token: str, password: str) -> None:
    detail(command(address, token, "kv", "get", "-mount=secret", "team/db"))
    say("")
    if command(address, token, "kv", "get", "-mount=secret", "-field=password", "team/db").strip() != password:
        raise DemoFailed("the CLI read a value other than the one that was written")
    detail(password)


def kill_the_leader(nodes: Nodes, shares: list[str], token: str) -> None:
    load = Load(nodes.nodes, token)
    load.start()
    try:
        time.sleep(LOAD_SECONDS)
        leader = nodes.active()
        before = len(load.acknowledged)
        killed = time.monotonic()
        nodes.kill(leader)
        detail(f"{before} writes acknowledged; {leader.name}, the leader, is killed (SIGKILL)")
        active = nodes.active()
        time.sleep(LOAD_SECONDS)
    finally:
        load.stop()
    gap = load.longest_gap(killed) * 1000
    after = len(load.acknowledged) - before
    if not after:
        raise DemoFailed("no write was acknowledged after the leader was killed")
    detail(f"{active.name} took over: the longest time without an acknowledged write was {gap:.0f} ms")
    detail(f"{after} writes acknowledged since; {load.repeated} got no response, and were retried on another node")
    say("")
    nodes.start(leader)
    nodes.wait(lambda: leader.health() == 503, f"{leader.name} is back, sealed")
    detail(f"{leader.name} is restarted:")
    unseal(leader, shares)
    nodes.wait(lambda: leader.health() in SERVES, f"{leader.name} serves again")
    for node in nodes.nodes:
        gone = missing(load.acknowledged, node, token)
        if gone:
            raise DemoFailed(f"{len(gone)} acknowledged writes are missing on {node.name}: {gone[:3]}")
    detail(
        f"all {len(load.acknowledged)} acknowledged writes are readable through each of the {len(nodes.nodes)} nodes"
    )


def generate_database_credentials(address: str, token: str) -> None:
    folder = programs()
    if folder is None:
        detail("skipped: PostgreSQL is not installed (Debian: apt install postgresql)")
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
        made = client.read("database/creds/app")
        user = {"user": made["data"]["username"], "password": made["data"]["password"]}
        username = asyncio.run(query_current_user(port, **user))
        detail(f"a client reads database/creds/app, and logs in to PostgreSQL as {username}")
        client.sys.revoke_lease(made["lease_id"])
        try:
            asyncio.run(query_current_user(port, **user))
        except asyncpg.InvalidPasswordError:
            detail("revoking the lease drops that user")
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
    detail(f"{size:,} bytes in {len(content)} files; neither the password nor the root token is in them")


def render_with_the_agent(nodes: Nodes, token: str, password: str) -> None:
    client = hvac.Client(url=nodes.front, token=token)
    client.sys.enable_auth_method("approle")
    client.auth.approle.create_or_update_approle("app", token_policies=["team"], token_ttl="1h")
    nodes.write_private("role-id", client.auth.approle.read_role_id("app")["data"]["role_id"])
    nodes.write_private("secret-id", client.auth.approle.generate_secret_id("app")["data"]["secret_id"])
    config = nodes.write_private("agent.hcl", AGENT_CONFIGURATION.replace("ADDRESS", nodes.front))
    detail(config.read_text())
    say("\n     $ strongroom agent -config=agent.hcl &")
    nodes.start_agent(config)
    file = nodes.run / "app.conf"
    nodes.wait(lambda: file.exists() and password in file.read_text(), "the agent writes its file")
    detail(f"  app.conf: {file.read_text()}")
    command(nodes.front, token, "kv", "patch", "secret/team/db", "password=rotated")
    changed = time.monotonic()
    nodes.wait(lambda: "rotated" in file.read_text(), "the agent rewrites its file")
    detail(f"  app.conf: {file.read_text().strip()}   ({(time.monotonic() - changed) * 1000:.0f} ms later)")


def run(folder: Path | None = None) -> None:
    """`folder` has the PostgreSQL programs, if that is the storage."""
    if stop_left_over(RUN):
        say("Stopped the servers of an earlier demo.")
    database = Postgres(folder) if folder else None
    nodes = Nodes.prepared(RUN, database=database.url if database else "")
    if database:
        nodes.start_database(database)
    password = "correct-horse-battery-staple"

    step(1, "Start a server with this configuration file")
    start_first(nodes)

    step(2, f"Initialize it: {SHARES} shares, threshold {THRESHOLD}")
    shares, token = initialize(nodes)

    step(3, "Unseal it with the CLI")
    unseal(nodes.nodes[0], shares)

    step(4, "Join two more nodes")
    (start_the_others if database else join_the_others)(nodes, shares, token)

    step(5, "Write through one node and read through another, with hvac")
    write_and_read_with_hvac(nodes, token, password)

    step(6, "Restrict a token with a policy")
    use_a_limited_token(nodes, token)

    step(7, "Read the same secret with the CLI, through the load balancer")
    nodes.start_front()
    read_with_command_line(nodes.front, token, password)

    step(8, "Kill the leader while clients write through all nodes")
    kill_the_leader(nodes, shares, token)

    step(9, "Generate dynamic database credentials, and revoke their lease")
    generate_database_credentials(nodes.front, token)

    step(10, "Check that the storage has no plaintext")
    check_storage(nodes, password, token, database)

    step(11, "Render the secret to a file with the agent, and update the secret")
    render_with_the_agent(nodes, token, password)
    print_next_steps(nodes)


def print_next_steps(nodes: Nodes) -> None:
    where = RUN.relative_to(PROJECT)
    addresses = ", ".join(node.address for node in nodes.nodes)
    say(f"""
The servers and the agent keep running.
  address     {nodes.front}   (a load balancer in front of {addresses})
  web UI      {nodes.front}/ui/
  root token  in {where}/token, readable by you only
  logs        {where}/node-1.log and so on
  try         export VAULT_ADDR={nodes.front} VAULT_TOKEN=$(cat {where}/token)
              .venv/bin/strongroom kv get -mount=secret team/db
              .venv/bin/strongroom operator members
  agent       keeps {where}/app.conf current; try: .venv/bin/strongroom kv patch secret/team/db password=mine
  drill       {nodes.drill_command}
  stop        make stop-demo""")


def fail(error: Exception) -> NoReturn:
    nodes = Nodes.found(RUN)
    if nodes is not None:
        say("\nThe last lines of the servers' logs:")
        detail(nodes.logs())
        nodes.stop()
    raise SystemExit(f"\nThe demo failed: {error}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stop", action="store_true", help="stop the servers that an earlier run left")
    parser.add_argument("--postgresql", action="store_true", help="use PostgreSQL storage, if it is installed")
    options = parser.parse_args()
    if options.stop:
        say("The demo's servers are stopped." if stop_left_over(RUN) else "No demo server is running.")
        return
    folder = programs() if options.postgresql else None
    if options.postgresql and folder is None:
        say("PostgreSQL is not installed (Debian: apt install postgresql).")
        return
    try:
        run(folder)
    except (DemoFailed, OSError, subprocess.SubprocessError, hvac.exceptions.VaultError) as error:
        fail(error)


if __name__ == "__main__":
    main()
