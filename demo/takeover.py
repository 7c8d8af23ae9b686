"""A guided demo: Strongroom takes over an OpenBao server, and what its clients hold keeps working.

`make demo-takeover` runs it. It stops its servers and deletes its files at the end.
"""

import asyncio
import base64
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import asyncpg
import hvac
import hvac.exceptions
from cryptography import x509
from nodes import (
    BINARY,
    CONFIGURATION,
    POLL_INTERVAL_SECONDS,
    RAFT,
    SECONDS_MAX,
    STOP_SECONDS_MAX,
    DemoFailed,
    Node,
    choose_port,
)
from postgres import ADMIN, PASSWORD, find_programs, running_postgres

from demo import CREATION, SHARES, THRESHOLD, print_detail, print_line, print_step, query_current_user, run_cli, unseal

BAO = Path(sys.executable).with_name("bao")
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("VAULT_", "BAO_"))}
PORT = 8240  # above the ports of `make demo`; another is used if it is taken
TAKEOVER_SECONDS_MAX = 120
POLICY = 'path "transit/decrypt/orders" { capabilities = ["update"] }'
USER_PASSWORD = "correct-horse-battery-staple"
PLAINTEXT = "order 4711"
OMITTED = "pki/cel/roles/custom"


@dataclass(frozen=True, slots=True)
class Credentials:
    """What the clients of the old server hold."""

    token: str
    ciphertext: str
    ca: x509.Certificate
    certificate: x509.Certificate


@dataclass(frozen=True, slots=True)
class DatabaseUser:
    """A PostgreSQL user that the old server created."""

    port: int
    name: str
    password: str
    lease_id: str

    def can_log_in(self) -> bool:
        """Return whether PostgreSQL accepts the user's password."""
        try:
            asyncio.run(query_current_user(self.port, user=self.name, password=self.password))
        except asyncpg.InvalidAuthorizationSpecificationError:
            return False
        return True


def wait_until(condition: Callable[[], bool], description: str) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise DemoFailed(f"timed out after {SECONDS_MAX:.0f} s waiting until {description}")
        time.sleep(POLL_INTERVAL_SECONDS)


def confirm(description: str, *, is_true: bool) -> None:
    if not is_true:
        raise DemoFailed(f"expected that {description}")
    print_detail(description)


def configure_nodes(directory: Path) -> tuple[Node, Node]:
    """Write the configurations of the old and the new server, which differ only in their storage."""
    port = choose_port(PORT)
    cluster_port = choose_port(PORT + 1)
    old = Node("old", directory / "old", port)
    new = Node("new", directory / "new", port)
    for node in (old, new):
        (node.folder / "data").mkdir(parents=True)
        storage = RAFT.format(name="node-1", folder=node.name, joins="")
        text = CONFIGURATION.format(storage=storage, port=port, cluster_port=cluster_port, stanzas="")
        if node is old:
            text = text.partition("disable_mlock")[0]  # OpenBao rejects this last setting
        (directory / f"{node.name}.hcl").write_text(text)
    return old, new


@contextmanager
def running_server(program: Path, node: Node) -> Iterator[None]:
    """Run a server until the block exits, and print the end of its log after an error."""
    log_path = node.folder / "server.log"
    command = [program, "server", f"-config={node.name}.hcl"]
    with log_path.open("wb") as log:
        process = subprocess.Popen(command, cwd=node.folder.parent, env=ENVIRONMENT, stdout=log, stderr=log)
    try:
        wait_until(lambda: node.health() is not None, f"the {node.name} server responds")
        yield
    except Exception:
        print_detail("\n".join(log_path.read_text(errors="replace").splitlines()[-10:]))
        raise
    finally:
        process.terminate()
        try:
            process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def initialize(client: hvac.Client, node: Node) -> list[str]:
    """Initialize and unseal the old server, give `client` its root token, and return the key shares."""
    init_result = client.sys.initialize(secret_shares=SHARES, secret_threshold=THRESHOLD)
    shares: list[str] = init_result["keys_base64"]
    client.token = init_result["root_token"]
    client.sys.submit_unseal_keys(shares[:THRESHOLD])
    wait_until(lambda: node.health() == 200, "OpenBao is active")
    print_detail(f"OpenBao listens at {node.address}. Any {THRESHOLD} of {SHARES} shares unseal it.")
    return shares


def issue_certificate(client: hvac.Client) -> x509.Certificate:
    response = client.write_data("pki/issue/web", data={"common_name": "www.example.com"})
    return x509.load_pem_x509_certificate(response["data"]["certificate"].encode())


def log_in(address: str) -> str:
    return str(hvac.Client(url=address, token="").auth.userpass.login("alice", USER_PASSWORD)["auth"]["client_token"])


def create_credentials(client: hvac.Client) -> Credentials:
    client.sys.create_or_update_policy("orders", POLICY)
    client.sys.enable_auth_method("userpass")
    client.write_data("auth/userpass/users/alice", data={"password": USER_PASSWORD, "token_policies": "orders"})
    print_detail("a user with a password, and a token from her login")

    client.sys.enable_secrets_engine("transit")
    client.secrets.transit.create_key("orders")
    encrypted = client.secrets.transit.encrypt_data("orders", base64.b64encode(PLAINTEXT.encode()).decode())
    print_detail(f"a transit key that is not exportable, and a ciphertext: {encrypted['data']['ciphertext']}")

    client.sys.enable_secrets_engine("pki")
    root = client.write_data("pki/root/generate/internal", data={"common_name": "Demo CA", "key_type": "ec"})
    role = {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "ec", "ttl": "1h"}
    client.write_data("pki/roles/web", data=role)
    print_detail("a CA whose key never leaves the server, and a certificate for www.example.com")

    client.write_data(OMITTED, data={"cel_program": {"expression": '"not yet"'}})
    print_detail("a CEL role, which Strongroom does not support")
    ca = x509.load_pem_x509_certificate(root["data"]["certificate"].encode())
    return Credentials(log_in(client.url), encrypted["data"]["ciphertext"], ca, issue_certificate(client))


def create_database_user(client: hvac.Client, port: int) -> DatabaseUser:
    client.sys.enable_secrets_engine("database")
    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{port}/postgres",
        "username": ADMIN,
        "password": PASSWORD,
        "allowed_roles": "*",
    }
    client.write_data("database/config/demo", data=connection)
    client.write_data("database/roles/app", data={"db_name": "demo", "creation_statements": CREATION})
    secret = client.read("database/creds/app")
    print_detail(f"a PostgreSQL user with a lease: {secret['data']['username']}")
    return DatabaseUser(port, secret["data"]["username"], secret["data"]["password"], secret["lease_id"])


def run_takeover(directory: Path, shares: list[str], *flags: str, exit_code: int) -> str:
    """Print and run the command with a quorum of shares, and return its output."""
    arguments = ["operator", "takeover", "-config=new.hcl", "-from-snapshot=backup.snap", *flags]
    print_detail(f"$ strongroom {' '.join(arguments)}")
    result = subprocess.run(
        [BINARY, *arguments], cwd=directory, env=ENVIRONMENT, input="\n".join(shares[:THRESHOLD]),
        capture_output=True, text=True, timeout=TAKEOVER_SECONDS_MAX, check=False,
    )  # fmt: skip
    if result.returncode != exit_code:
        raise DemoFailed(f"`strongroom operator takeover` exited with {result.returncode}: {result.stderr.strip()}")
    return result.stdout


def check_credentials(client: hvac.Client, credentials: Credentials) -> None:
    for token, description in ((credentials.token, "the old token"), (log_in(client.url), "a login with the password")):
        response = hvac.Client(url=client.url, token=token).secrets.transit.decrypt_data(
            "orders", credentials.ciphertext
        )
        plaintext = base64.b64decode(response["data"]["plaintext"]).decode()
        confirm(f"{description} decrypts the old ciphertext to {PLAINTEXT!r}", is_true=plaintext == PLAINTEXT)
    chain = x509.load_pem_x509_certificates(client.read("pki/cert/ca_chain")["data"]["certificate"].encode())
    confirm("the CA chain is the same", is_true=chain == [credentials.ca])
    for certificate in (credentials.certificate, issue_certificate(client)):
        certificate.verify_directly_issued_by(credentials.ca)
    print_detail("the old certificate and a new one both verify against it")


def show_hold(client: hvac.Client, user: DatabaseUser | None) -> None:
    state = run_cli(client.url, client.token, "read", "-field=state", "sys/takeover").strip()
    confirm("the state is held", is_true=state == "held")
    if user is not None:
        client.sys.revoke_lease(user.lease_id)
        confirm("revoking the old lease is only queued: its PostgreSQL user still logs in", is_true=user.can_log_in())


def activate(client: hvac.Client, user: DatabaseUser | None) -> None:
    run_cli(client.url, client.token, "operator", "activate", "-yes")
    confirm("the state is active", is_true=client.read("sys/takeover")["data"]["state"] == "active")
    if user is not None:
        wait_until(lambda: not user.can_log_in(), "the queued revocation has run")
        print_detail("the queued revocation has run: the user that OpenBao created no longer logs in")


def run(directory: Path, database_port: int | None) -> None:
    old, new = configure_nodes(directory)
    client = hvac.Client(url=old.address, token="")
    print_step(1, "Start OpenBao, and give its clients something to hold")
    with running_server(BAO, old):
        shares = initialize(client, old)
        credentials = create_credentials(client)
        user = create_database_user(client, database_port) if database_port else None
        if user is None:
            print_detail("no database lease: PostgreSQL is not installed (Debian: apt install postgresql)")
        print_step(2, "Save a snapshot, and stop OpenBao")
        size = (directory / "backup.snap").write_bytes(client.sys.take_raft_snapshot().content)
        print_detail(f"backup.snap has {size:,} bytes")

    print_step(3, "Read the plan")
    print_detail(run_takeover(directory, shares, exit_code=2))

    print_step(4, "Take over, with consent to the omission")
    output = run_takeover(directory, shares, "-yes", f"-omit={OMITTED}", exit_code=0)
    print_detail(output[output.index("Success!") :])

    print_step(5, "Start Strongroom at the same address, and unseal it with the old shares")
    with running_server(BINARY, new):
        unseal(new, shares)
        wait_until(lambda: new.health() == 200, "Strongroom is active")
        print_step(6, "Use what the clients hold")
        check_credentials(client, credentials)
        print_step(7, "On hold, the cluster changes no external system, so a rollback is still possible")
        show_hold(client, user)
        print_step(8, "Activate it")
        activate(client, user)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    programs = find_programs()
    try:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(TemporaryDirectory(prefix="strongroom-demo-")))
            run(directory, stack.enter_context(running_postgres(programs)) if programs else None)
    except (DemoFailed, OSError, subprocess.SubprocessError, hvac.exceptions.VaultError) as error:
        raise SystemExit(f"\nThe demo failed: {error}") from None
    except KeyboardInterrupt:
        raise SystemExit("\nThe demo was interrupted.") from None
    print_line("\nThe servers are stopped, and their files deleted. To move a real cluster, read docs/moving.md.")


if __name__ == "__main__":
    main()
