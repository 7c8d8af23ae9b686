"""Proxies for tests, a client for them, and a scenario whose results every correct proxy shares."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from support.fakes.rabbitmq import FakeRabbitMQ
from support.harness.clients.agents import (
    POLL_SECONDS,
    WAIT_SECONDS_MAX,
    Application,
    RunningAgent,
    agent_process,
    running_agent,
)
from support.servers.server import free_port

from strongroom_client.common.clock import Clock
from strongroom_client.response import Response
from strongroom_client.session import Session
from strongroom_client.settings import Settings

CACHE = "cache {}"
AUTO_TOKEN = "api_proxy { use_auto_auth_token = true }"


def build_listener(port: int, more: str = "") -> str:
    return f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n tls_disable = true\n {more}\n}}\n'


def mount_leases(app: Application, rabbit: FakeRabbitMQ, ttl: int = 3600, max_ttl: int = 36000) -> str:
    """Mount an engine with renewable leases, and return the path that issues one."""
    app.write(f"sys/mounts/{app.name}", type="rabbitmq")
    app.write(f"{app.name}/config/connection", **rabbit.connection)
    app.write(f"{app.name}/config/lease", ttl=ttl, max_ttl=max_ttl)
    app.write(f"{app.name}/roles/app", tags="management")
    return f"{app.name}/creds/app"


class ProxyClient:
    """Sends each request once, exactly as given. `running` is the agent, if it is in this process."""

    running: RunningAgent

    def __init__(self, address: str, **settings: Any) -> None:
        self.address, self._settings = address, Settings(address, **settings)

    async def call(self, method: str, path: str, body: Any = None, token: str = "", **headers: str) -> Response:
        pairs = [(name.replace("_", "-"), value) for name, value in headers.items()]
        pairs += [("X-Vault-Token", token)] if token else []
        session = Session(self._settings)
        try:
            target = path if path.startswith("/") else f"/v1/{path}"
            return await session.forward(method, target, pairs, b"" if body is None else json.dumps(body).encode())
        finally:
            await session.close()

    async def get(self, path: str, token: str = "", **headers: str) -> Response:
        return await self.call("GET", path, None, token, **headers)

    async def log_in(self, app: Application, **headers: str) -> Response:
        body = {"role_id": app.read("role-id"), "secret_id": app.read("secret-id")}
        return await self.call("PUT", f"auth/{app.name}/login", body, **headers)

    async def get_until(self, path: str, condition: Any, token: str = "", **headers: str) -> Response:
        async with asyncio.timeout(WAIT_SECONDS_MAX):
            while not condition(response := await self.get(path, token, **headers)):
                await asyncio.sleep(POLL_SECONDS)
        return response


def is_hit(response: Response) -> bool:
    return response.get_header("X-Cache") == "HIT"


def get_token(response: Response) -> str:
    return response.json()["auth"]["client_token"]


@asynccontextmanager
async def running_proxy(
    app: Application, *blocks: str, listener: str = "", clock: Clock | None = None, **connection: str
) -> AsyncIterator[ProxyClient]:
    """Run an agent with a listener in this process."""
    port = free_port()
    async with running_agent(app.configure(build_listener(port, listener), *blocks, **connection), clock) as running:
        client = ProxyClient(f"http://127.0.0.1:{port}")
        client.running = running
        yield client


async def run_scenario(app: Application, rabbit: FakeRabbitMQ | None, binary: Path) -> dict[str, tuple[int, str]]:
    """Run `<binary> proxy`, and return the status and the `X-Cache` header of each step."""
    port, metrics_port = free_port(), free_port()
    listeners = (
        build_listener(port, "require_request_header = true\n proxy_api { enable_quit = true }"),
        build_listener(metrics_port, 'role = "metrics_only"'),
    )
    client, metrics = ProxyClient(f"http://127.0.0.1:{port}"), ProxyClient(f"http://127.0.0.1:{metrics_port}")
    results = {}

    async def step(name: str, method: str, path: str, body: Any = None, token: str = "") -> Response:
        response = await client.call(method, path, body, token, X_Vault_Request="true")
        results[name] = (response.status, response.get_header("X-Cache"))
        assert app.read("token").encode() not in response.body
        return response

    app.put("a", "1")
    with agent_process(app.configure(*listeners, CACHE, AUTO_TOKEN), binary=binary, command="proxy") as proxy:
        proxy.wait_for(lambda: app.read("token"))
        secret = f"secret/data/{app.name}/a"
        async with asyncio.timeout(WAIT_SECONDS_MAX):  # the reference writes its sinks one after the other
            while (await step("read", "GET", secret)).status != 200:
                await asyncio.sleep(POLL_SECONDS)
        await step("second read", "GET", secret)
        await step("read with a bad token", "GET", secret, token="bad")
        await step("missing secret", "GET", f"{secret}-missing")
        assert not {"id", "accessor"} & (await step("lookup", "GET", "auth/token/lookup-self")).data().keys()
        await _run_cache_steps(step, app, rabbit)
        results["no request header"] = ((await client.get(secret)).status, "")
        results["metrics"] = ((await metrics.get("/proxy/v1/metrics")).status, "")
        results["read from the metrics listener"] = ((await metrics.get(secret)).status, "")
        await step("invalid cache-clear", "POST", "/proxy/v1/cache-clear", {"type": "other"})
        await step("quit with GET", "GET", "/proxy/v1/quit")
        proxy.process.terminate()
        assert proxy.wait() == 0
    return results


async def _run_cache_steps(step: Any, app: Application, rabbit: FakeRabbitMQ | None) -> None:
    login = "PUT", f"auth/{app.name}/login", {"role_id": app.read("role-id"), "secret_id": app.read("secret-id")}
    token = get_token(await step("login", *login))
    assert get_token(await step("second login", *login)) == token
    if rabbit is not None:
        path = mount_leases(app, rabbit)
        lease_id = (await step("lease", "GET", path, token=token)).json()["lease_id"]
        assert (await step("second lease", "GET", path, token=token)).json()["lease_id"] == lease_id
        assert (await step("lease of another token", "GET", path)).json()["lease_id"] != lease_id
        await step("unmanaged lease", "GET", path, token=app.root_token)
        await step("second unmanaged lease", "GET", path, token=app.root_token)
    await step("cache-clear", "POST", "/proxy/v1/cache-clear", {"type": "token", "value": token})
    for _ in range(1000):  # the reference evicts in the background
        if get_token(await step("login after cache-clear", *login)) != token:
            break


EXPECTED_RESULTS = {
    "read": (200, "MISS"),
    "second read": (200, "MISS"),
    "read with a bad token": (403, ""),
    "missing secret": (404, ""),
    "lookup": (200, "MISS"),
    "login": (200, "MISS"),
    "second login": (200, "HIT"),
    "lease": (200, "MISS"),
    "second lease": (200, "HIT"),
    "lease of another token": (200, "MISS"),
    "unmanaged lease": (200, "MISS"),
    "second unmanaged lease": (200, "MISS"),
    "cache-clear": (200, ""),
    "login after cache-clear": (200, "MISS"),
    "no request header": (412, ""),
    "metrics": (200, ""),
    "read from the metrics listener": (404, ""),
    "invalid cache-clear": (400, ""),
    "quit with GET": (405, ""),
}
