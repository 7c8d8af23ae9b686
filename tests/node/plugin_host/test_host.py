"""Starting, sharing and ending plugin processes."""

import asyncio
import os
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from support.fakes.plugin import install_fake_plugin, install_script
from support.harness.plugins import list_plugin_processes
from support.harness.polling import wait_for, wait_until

from strongroom_node.plugin_host import process as process_module
from strongroom_node.plugin_host.binary import HostSettings
from strongroom_node.plugin_host.errors import PluginFailed, PluginUnavailable
from strongroom_node.plugin_host.host import PluginHost
from strongroom_node.plugin_host.messages import NumberMessage
from strongroom_node.sdk.parsing.protobuf_messages import Empty
from strongroom_storage.errors import NotActive

pytestmark = pytest.mark.integration


@pytest.fixture
async def host(tmp_path):
    host = PluginHost(
        HostSettings(str(tmp_path)),
        get_term=lambda: host.term,
        describe_cluster=lambda: ("name", "id"),
        run_blocking=asyncio.to_thread,
    )
    host.term = 1
    yield host
    await host.stop_processes()
    await wait_until(lambda: not list_plugin_processes(tmp_path))


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("exit 7", "the process exited with status 7 before its handshake"),
        ("echo hunter2; exec sleep 600", "not a Vault plugin handshake"),
        ("exec cat /dev/zero", "not a Vault plugin handshake"),
        ("while :; do echo flood >&2; done", "did not start within"),
    ],
)
async def test_plugin_that_does_not_start_is_killed_and_retried_with_backoff(
    host, tmp_path, monkeypatch, script, reason
):
    if "flood" in script:
        monkeypatch.setattr(process_module, "START_TIMEOUT_SECONDS", 0.2)
    binary = install_script(tmp_path, f"#!/bin/sh\n{script}\n")
    with pytest.raises(PluginUnavailable, match=reason):
        await host.open(binary, "mount")
    monkeypatch.setattr("strongroom_node.plugin_host.host.time", type("Stopped", (), {"monotonic": lambda: 0.0}))
    with pytest.raises(PluginUnavailable, match=f"{reason}.*next start attempt in"):
        await host.open(binary, "mount")


async def test_plugin_inherits_no_file_descriptor_and_lacks_cap_sys_ptrace(host, tmp_path):
    script = f"#!/bin/sh\n(ls -l /proc/$$/fd/; cat /proc/self/status) > {tmp_path}/state\n"
    with (tmp_path / "journal").open("w") as journal:
        os.set_inheritable(journal.fileno(), True)
        with pytest.raises(PluginUnavailable):
            await host.open(install_script(tmp_path, script), "mount")
    state = (tmp_path / "state").read_text()
    assert "/dev/null" in state
    assert "journal" not in state
    assert not int(state.partition("CapEff:")[2].split()[0], 16) & 1 << 19


@pytest.mark.parametrize("policy", ["continue", ""])
async def test_plugin_raises_its_oom_score_only_if_the_server_survives_its_death(host, tmp_path, monkeypatch, policy):
    monkeypatch.setenv("STRONGROOM_OOM_POLICY", policy)
    script = f"#!/bin/sh\ncat /proc/self/oom_score_adj /proc/$PPID/oom_score_adj > {tmp_path}/scores\n"
    with pytest.raises(PluginUnavailable):
        await host.open(install_script(tmp_path, script), "mount")
    score, inherited_score = (tmp_path / "scores").read_text().split()
    assert score == ("1000" if policy else inherited_score)


@pytest.mark.parametrize("path", ['$(dirname "$0")/fake.bin', "$0.bin", '$(dirname "$(readlink -f "$0")")/fake.bin'])
async def test_wrapper_script_finds_the_binary_beside_it(host, tmp_path, path):
    install_script(tmp_path, '#!/bin/sh\nexit "$1"\n', "fake.bin")
    with pytest.raises(PluginUnavailable, match="status 7 "):
        await host.open(install_script(tmp_path, f'#!/bin/sh\nexec "{path}" "$@"\n', args=("7",)), "mount")
    assert (tmp_path / "fake.bin").exists()


async def test_file_that_is_replaced_after_its_verification_does_not_run(host, tmp_path, monkeypatch):
    binary, spawn = install_script(tmp_path, "#!/bin/sh\nexit 7\n"), process_module.PluginProcess.spawn

    def replace_and_spawn(*arguments):
        (tmp_path / "fake").unlink()
        install_script(tmp_path, "#!/bin/sh\nexit 8\n")
        spawn(*arguments)

    monkeypatch.setattr(process_module.PluginProcess, "spawn", replace_and_spawn)
    with pytest.raises(PluginUnavailable, match="status 7"):
        await host.open(binary, "mount")


async def test_node_that_is_not_active_starts_no_plugin(host, tmp_path):
    host.term = None
    with pytest.raises(NotActive):
        await host.open(install_fake_plugin(tmp_path), "mount")


async def test_inspect_returns_the_plugin_type_and_version(host, tmp_path):
    binary = install_fake_plugin(tmp_path, kind="auth", env=("PLUGIN_VERSION=v1.2.3",))
    assert await host.inspect(replace(binary, kind="")) == ("auth", "v1.2.3")


async def test_process_is_shared_and_exits_with_its_last_instance(host, tmp_path):
    binary = install_fake_plugin(tmp_path)
    first, second = await asyncio.gather(host.open(binary, "first"), host.open(binary, "second"))
    assert first.process is second.process
    await first.close()
    assert (await second.call("/pb.Backend/Type", Empty(), NumberMessage)).value == 1
    assert await host.reload(lambda instance: instance.owner == "second") == 1
    await wait_until(lambda: not list_plugin_processes(tmp_path))


async def test_process_limit_rejects_a_new_process_but_allows_reusing_a_running_one(host, tmp_path, monkeypatch):
    monkeypatch.setattr("strongroom_node.plugin_host.host.PROCESSES_MAX", 1)
    binary, other = install_fake_plugin(tmp_path), install_script(tmp_path, "#!/bin/sh\nexit 7\n", "other")
    await host.open(binary, "first")
    with pytest.raises(PluginUnavailable, match="already runs 1 plugin processes"):
        await host.open(other, "other")
    assert (await host.open(binary, "second")).is_alive
    await host.reload(lambda _: True)
    with pytest.raises(PluginUnavailable, match="status 7"):
        await host.open(other, "other")


async def test_reload_also_stops_a_plugin_that_is_starting(host, tmp_path):
    opening = asyncio.create_task(host.open(install_fake_plugin(tmp_path), "mount"))
    await asyncio.sleep(0)
    await host.reload(lambda _: True)
    with pytest.raises(PluginUnavailable, match="reloaded"):
        await opening
    await wait_until(lambda: not list_plugin_processes(tmp_path))


async def test_unresponsive_plugin_process_is_killed_after_a_timeout(host, tmp_path, monkeypatch):
    monkeypatch.setattr(process_module, "HEALTH_TIMEOUT_SECONDS", 0.05)
    instance = await host.open(install_fake_plugin(tmp_path), "mount")
    os.kill(list_plugin_processes(tmp_path, with_supervisors=False)[0], signal.SIGSTOP)
    with pytest.raises(PluginFailed, match="did not respond within"):
        await instance.call("/pb.Backend/Type", Empty(), NumberMessage, timeout=0.05)
    await wait_until(lambda: not list_plugin_processes(tmp_path))


NODE = """
import asyncio, sys
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary
from strongroom_node.plugin_host.host import PluginHost
host = PluginHost(HostSettings(sys.argv[1]), get_term=int, describe_cluster=tuple, run_blocking=asyncio.to_thread)
import strongroom_node.assembly, strongroom_node.plugin_host.backend.declaration
assert not {"grpclib", "h2"} & sys.modules.keys()
asyncio.run(host.open(PluginBinary("fake", "secret", "fake", sys.argv[2]), "mount"))
"""


def test_grpc_is_imported_lazily_and_a_killed_node_leaves_no_process_or_directory(tmp_path):
    marker = tmp_path / "directory"
    binary = install_script(tmp_path, f"#!/bin/sh\n(sleep 600; :) &\necho $TMPDIR > {marker}\nsleep 600\n")
    with subprocess.Popen([sys.executable, "-c", NODE, tmp_path, binary.sha256]) as node:
        wait_for(lambda: node.poll() is not None or (marker.exists() and marker.read_text()))
        assert len(list_plugin_processes(tmp_path)) >= 3
        node.kill()
    wait_for(lambda: not list_plugin_processes(tmp_path))
    assert not Path(marker.read_text().strip()).exists()
