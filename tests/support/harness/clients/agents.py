"""Agents for tests, in this process or as processes, and the AppRole and secrets that they use.

Every agent gets the address of a server that the test started, so that none falls back to the default address.
"""

import asyncio
import json
import secrets
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from support.harness.polling import wait_for
from support.servers.server import BINARY, clean_environment, stop

from strongroom_client.common.clock import Clock, SystemClock
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.agent.service import Agent
from strongroom_node.telemetry.prometheus import render_prometheus

WAIT_SECONDS_MAX = 90.0
POLL_SECONDS = 0.01


def read(path: Path) -> str | None:
    try:
        return path.read_text()
    except FileNotFoundError, NotADirectoryError:
        return None


class Application:
    """An AppRole with its own secrets below `<kv>/<name>/` and its own mounts below `<name>/`, and a directory."""

    def __init__(
        self, address: str, root_token: str, directory: Path, *, kv="secret", ca_cert="", namespace="", **role: Any
    ) -> None:
        self.address, self.directory, self.ca_cert = address, directory, ca_cert
        self.name = f"app{secrets.token_hex(4)}"
        self.kv, self.root_token = kv, root_token
        self.root = SyncClient(Settings(address, ca_cert=ca_cert, namespace=namespace), root_token)
        self.role_path = f"auth/{self.name}/role/app"
        directory.mkdir(parents=True, exist_ok=True)
        self.set_policy('["create", "read", "update", "list"]')
        self.write(f"sys/auth/{self.name}", type="approle")
        self.write(self.role_path, **{"token_policies": self.name, "token_ttl": "10h", **role})
        (directory / "role-id").write_text(self.root.call("GET", f"{self.role_path}/role-id").data()["role_id"])
        (directory / "secret-id").write_text(self.write(f"{self.role_path}/secret-id")["secret_id"])

    def write(self, api_path: str, /, **fields: Any) -> dict[str, Any]:
        return self.root.call("PUT", api_path, fields).data()

    def set_policy(self, capabilities: str) -> None:
        paths = (f"{self.kv}/+/{self.name}/*", f"{self.name}/*")
        rules = "".join(f'path "{path}" {{ capabilities = {capabilities} }}\n' for path in paths)
        self.write(f"sys/policies/acl/{self.name}", policy=rules)

    def require_approval(self) -> SyncClient:
        """Put a control group on the secrets, and return the client of its only approver."""
        name = self.name
        group = f'control_group {{ factor "f" {{ identity {{ group_names = ["{name}"]\n approvals = 1 }} }} }}'
        rules = f'path "{self.kv}/data/{name}/*" {{ capabilities = ["read"]\n {group} }}\n'
        rules += 'path "sys/control-group/authorize" { capabilities = ["update"] }'
        self.write(f"sys/policies/acl/{name}", policy=rules)
        self.write(f"auth/token/roles/{name}", allowed_entity_aliases=[name], allowed_policies=[name])
        auth = self.root.call("PUT", f"auth/token/create/{name}", {"entity_alias": name}).json()["auth"]
        self.write("identity/group", name=name, member_entity_ids=[auth["entity_id"]])
        return self.root.with_token(auth["client_token"])

    def put(self, key: str, value: object) -> None:
        self.write(f"{self.kv}/data/{self.name}/{key}", data={"value": value})

    def delete(self, key: str) -> None:
        self.root.call("DELETE", f"{self.kv}/data/{self.name}/{key}")

    def value_of(self, key: str) -> str:
        """Return the template text that prints a secret."""
        return f'{{{{ with secret "{self.kv}/{self.name}/{key}" }}}}{{{{ .Data.data.value }}}}{{{{ end }}}}'

    def template(self, destination: str, contents: str, more: str = "") -> str:
        return f'template {{\n destination = "{self.directory / destination}"\n contents = {json.dumps(contents)}\n {more}\n}}\n'

    def sink(self, name: str = "token", more: str = "", file: str = "") -> str:
        return f'sink "file" {{\n {more}\n config = {{\n path = "{self.directory / name}"\n {file}\n}}\n}}\n'

    def auto_auth(
        self, more: str = "", method: str = "", config: str = "remove_secret_id_file_after_reading = false"
    ) -> str:
        return f"""auto_auth {{
          method "approle" {{
            mount_path = "auth/{self.name}"
            {method}
            config = {{
              role_id_file_path   = "{self.directory}/role-id"
              secret_id_file_path = "{self.directory}/secret-id"
              {config}
            }}
          }}
          {more}
        }}
        """

    def configure(self, *blocks: str, address: str = "", vault: str = "", name: str = "agent.hcl") -> Path:
        """Write a configuration. Without an `auto_auth` among the blocks, it logs in with the AppRole."""
        auth = "" if any(block.startswith("auto_auth") for block in blocks) else self.auto_auth(self.sink())
        connection = f'vault {{\n address = "{address or self.address}"\n ca_cert = "{self.ca_cert}"\n {vault}\n}}\n'
        path = self.directory / name
        path.write_text("\n".join((connection, auth, *blocks)))
        return path

    def read(self, name: str) -> str | None:
        return read(self.directory / name)


def add_leased_secret(app: Application) -> str:
    """Return a template that prints a lease ID. SSH one-time passwords have leases and need no external system."""
    app.write(f"sys/mounts/{app.name}/ssh", type="ssh", config={"default_lease_ttl": "1000s"})
    app.write(f"{app.name}/ssh/roles/app", key_type="otp", default_user="app", cidr_list="127.0.0.0/8")
    return f'{{{{ with secret "{app.name}/ssh/creds/app" "ip=127.0.0.1" }}}}{{{{ .LeaseID }}}}{{{{ end }}}}'


class RunningAgent:
    """An agent that runs as a task."""

    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.task = asyncio.create_task(agent.run())

    @property
    def metrics(self) -> str:
        return render_prometheus(self.agent.runtime.metrics.collect()).decode()

    def metric(self, name: str) -> float:
        """Return the sum of a metric's series."""
        (family,) = [each for each in self.agent.runtime.metrics.collect() if each.name == f"vault.agent.{name}"]
        return sum(point.value for point in family.points)

    async def wait_for(self, condition: Callable[[], object], step: float = 0.0) -> None:
        """Wait for a condition while the agent runs. With `step`, advance its manual clock by that much per check."""
        async with asyncio.timeout(WAIT_SECONDS_MAX):
            while not condition():
                assert not self.task.done(), self.task.result()
                if step:
                    self.agent.runtime.clock.advance(step)
                await asyncio.sleep(POLL_SECONDS)


@asynccontextmanager
async def running_agent(config: Path, clock: Clock | None = None, **environ: str) -> AsyncIterator[RunningAgent]:
    options = AgentOptions(config_paths=(str(config),), environ=clean_environment(config.parent, environ))
    plan = load_plan(options)
    assert not plan.errors
    running = RunningAgent(Agent(plan, options, clock or SystemClock()))
    try:
        yield running
        assert "MARKED" not in running.metrics  # how tests mark their secrets
    finally:
        if not running.task.done():
            running.agent.stop()
            assert await running.task == 0


class AgentProcess:
    """`strongroom agent`, or the agent of another program, with its output in a file."""

    def __init__(self, config: Path, *flags: str, binary: Path = BINARY, command="agent", **environ: str) -> None:
        self._output = config.with_suffix(".log")
        with self._output.open("wb") as output:
            self.process = subprocess.Popen(
                [binary, command, f"-config={config}", *flags],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=config.parent,
                env=clean_environment(config.parent, {"CHECKPOINT_DISABLE": "1", **environ}),
                start_new_session=True,
            )

    @property
    def log(self) -> str:
        return self._output.read_text(errors="replace")

    def wait_for(self, condition: Callable[[], object]) -> None:
        wait_for(lambda: condition() or self.process.poll() is not None, lambda: self.log)
        assert condition(), self.log

    def wait(self) -> int:
        return self.process.wait(WAIT_SECONDS_MAX)


@contextmanager
def agent_process(config: Path, *flags: str, binary: Path = BINARY, **environ: str) -> Iterator[AgentProcess]:
    agent = AgentProcess(config, *flags, binary=binary, **environ)
    try:
        yield agent
    finally:
        stop(agent.process)
