"""Ten agents on a three-node TLS cluster, through failovers and cut connections."""

import asyncio
import random
import time
from contextlib import AsyncExitStack, suppress

import pytest
from support.harness.clients.agents import Application, running_agent
from support.harness.clusters.cluster import get_root_ca
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.servers.relay import Relay

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("log")]

AGENTS = 10
NO_POLLING = 'template_config { static_secret_render_interval = "24h" }'


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_tls_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture
def app(cluster, tmp_path):
    address = cluster.leader().tls_address
    app = Application(address, cluster.token, tmp_path, kv="kv", ca_cert=str(cluster.ca_file))
    app.put("a", 0)
    return app


async def start_agents(stack, app, ports):
    agents = []
    for number in range(AGENTS):
        blocks = app.auto_auth(), app.template(f"out{number}", app.value_of("a")), NO_POLLING
        config = app.configure(*blocks, address=f"https://localhost:{ports[number % len(ports)]}")
        agents.append(await stack.enter_async_context(running_agent(config)))
    await agents[0].wait_for(lambda: read_all(app) == [0] * AGENTS)
    return agents


def read_all(app):
    texts = [app.read(f"out{number}") for number in range(AGENTS)]
    return [-1 if text is None else int(text) for text in texts]


async def test_every_agent_renders_every_secret_update_without_polling(cluster, app):
    async with AsyncExitStack() as stack:
        agents = await start_agents(stack, app, [node.tls_port for node in cluster.standbys()])
        for value in range(1, 21):
            app.put("a", value)
            await agents[0].wait_for(lambda: read_all(app) == [value] * AGENTS)


async def test_no_file_reverts_to_an_older_value_while_leaders_are_killed_and_connections_cut(cluster, app):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    chance, latest, value = random.Random(seed), [0] * AGENTS, 0

    def write(value):
        """Write through any node. A write with an unknown outcome is followed by one that is acknowledged."""
        for node in cluster.running():
            with suppress(OSError):
                if node.request("POST", f"kv/data/{app.name}/a", {"data": {"value": value}}, seconds=10).status == 200:
                    return True
        return False

    def check_files():
        current = read_all(app)
        assert all(new >= old for new, old in zip(current, latest, strict=True))
        latest[:] = current
        return current == [value] * AGENTS

    async def restart_leader_twice():
        for _ in range(2):
            await asyncio.sleep(6)
            leader = await asyncio.to_thread(cluster.leader)
            cluster.kill(leader)
            await asyncio.sleep(3)
            await asyncio.to_thread(cluster.start, leader)

    async with AsyncExitStack() as stack:
        relays = [await stack.enter_async_context(Relay(node.tls_port)) for node in cluster]
        agents = await start_agents(stack, app, [relay.port for relay in relays])
        kills, deadline, is_written = asyncio.create_task(restart_leader_twice()), time.monotonic() + 30, True
        while time.monotonic() < deadline or not kills.done() or not is_written:
            value += is_written
            is_written = await asyncio.to_thread(write, value)
            relay, draw = chance.choice(relays), chance.random()
            if draw < 0.05:
                await relay.cut()
            elif draw < 0.07:
                relay.passes.clear()  # the node is unreachable for a second
                asyncio.get_running_loop().call_later(1, relay.passes.set)
            check_files()
            await asyncio.sleep(0.1)
        await kills
        last_write = time.monotonic()
        await agents[0].wait_for(check_files)
        print(f"{value} writes; all files current {time.monotonic() - last_write:.1f} s after the last")
    cluster.wait(
        lambda: len(cluster.standbys()) == 2 and all(cluster.health(node) in (200, 429) for node in cluster),
        "all serve",
    )


async def test_files_are_untouched_by_an_outage_of_ten_seconds(cluster, app):
    async with AsyncExitStack() as stack:
        relay = await stack.enter_async_context(Relay(cluster["n0"].tls_port))
        agents = await start_agents(stack, app, [relay.port])
        inode = (app.directory / "out0").stat().st_ino
        await relay.close()
        app.put("a", 1)
        await asyncio.sleep(10)
        assert (read_all(app), (app.directory / "out0").stat().st_ino) == ([0] * AGENTS, inode)
        await relay.open()
        restored = time.monotonic()
        await agents[0].wait_for(lambda: read_all(app) == [1] * AGENTS)
        print(f"all files current {time.monotonic() - restored:.1f} s after the outage")


async def test_the_cert_method_logs_in_with_its_own_certificate(cluster, app):
    client = get_root_ca().create_child_ca().issue_cert("app.example", common_name="app")
    (app.directory / "client.pem").write_bytes(b"".join(pem.bytes() for pem in client.cert_chain_pems))
    client.private_key_pem.write_to_path(app.directory / "client.key")
    app.write(f"sys/auth/{app.name}-cert", type="cert")
    app.write(f"auth/{app.name}-cert/certs/app", certificate=cluster.ca_file.read_text(), token_policies=app.name)
    auto_auth = f"""auto_auth {{
      method "cert" {{
        mount_path = "auth/{app.name}-cert"
        exit_on_err = true
        config = {{ client_cert = "{app.directory}/client.pem", client_key = "{app.directory}/client.key" }}
      }}
    }}"""
    async with running_agent(app.configure(auto_auth, app.template("out", app.value_of("a")))) as agent:
        await agent.wait_for(lambda: app.read("out") == "0")
