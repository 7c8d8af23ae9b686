"""Audit devices that `audit` stanzas declare."""

import json
import threading

import pytest
from support.harness.node import running_node
from support.harness.polling import wait_until

from strongroom_node.audit import delivery
from strongroom_node.config.load import load_config
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.runtime.host import HostServices
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.server.diagnosis.machine import check_audit_stanzas
from strongroom_node.server.plan import build_audit_restrictions
from strongroom_node.server.preflight import check_audit_files

BASE = 'storage "inmem" {}\nlistener "tcp" { tls_disable = true }\n'


def format_stanza(file_path, name="main", options=""):
    return f'audit "file" "{name}" {{\n options {{\n file_path = "{file_path}"\n {options}\n}}\n}}\n'


@pytest.fixture
def load(tmp_path):
    def load_text(text):
        (tmp_path / "server.hcl").write_text(BASE + text)
        return load_config([tmp_path / "server.hcl"], {})

    return load_text


@pytest.fixture
def rules(load):
    return lambda text: build_audit_restrictions(load(text).config, ServerOptions())


@pytest.fixture
async def node(rules, tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    async with running_node(
        host=HostServices(audit_restrictions=rules(format_stanza(tmp_path / "logs/a.log")))
    ) as node:
        yield node


def get_devices(node):
    return node.core.audit_manager.table.all()


async def restart_duties(node):
    await node.core.active_duties.stop()
    await node.core.active_duties.start()


async def wait_for_text(path, text):
    await wait_until(lambda: path.exists() and text in path.read_text())


async def test_device_in_the_config_file_is_enabled_at_startup_even_outside_audit_file_dirs(node, tmp_path):
    listed = (await node.request("read", "sys/audit")).data
    assert listed["main/"]["options"] == {"file_path": f"{tmp_path}/logs/a.log"}
    await wait_for_text(tmp_path / "logs/a.log", '"sys/audit"')
    error = await node.expect_error("update", "sys/audit/b", type="file", options={"file_path": f"{tmp_path}/logs/b"})
    assert "audit_file_dirs" in error.messages[0]


async def test_api_cannot_disable_a_declared_device(node):
    error = await node.expect_error("delete", "sys/audit/main")
    assert error.messages[0] == "cannot disable configuration-managed audit device"
    assert "main/" in get_devices(node)


async def test_reload_adds_and_removes_declared_devices_only(node, rules):
    await node.request("update", "sys/audit/api", type="file", options={"file_path": "discard"})
    node.core.audit_manager.reload(rules(format_stanza("discard", "other")))
    await wait_until(lambda: set(get_devices(node)) == {"api/", "other/"})


async def test_changed_stanza_keeps_the_salt_and_takes_effect(node, rules, tmp_path):
    await node.request("read", "sys/mounts")
    before = get_devices(node)["main/"]
    node.core.audit_manager.reload(rules(format_stanza(tmp_path / "b.log", options="log_raw = true")))
    await wait_until(lambda: "log_raw" in get_devices(node)["main/"].options)
    assert (get_devices(node)["main/"].uuid, get_devices(node)["main/"].salt) == (before.uuid, before.salt)
    await node.request("update", "secret/data/a", data={"key": "plain-value"})
    await wait_for_text(tmp_path / "b.log", "plain-value")


async def test_delayed_delivery_to_the_old_file_omits_later_raw_records(node, rules, tmp_path):
    await node.request("read", "sys/mounts")
    await wait_for_text(tmp_path / "logs/a.log", "sys/mounts")
    (delivery,) = node.core.audit_manager.deliveries
    await delivery.wait_until_delivered()
    resume = threading.Event()
    delivery._executor.submit(resume.wait)
    try:
        delivery.wake()
        await wait_until(lambda: not delivery._wake_event.is_set())
        node.core.audit_manager.reload(rules(format_stanza(tmp_path / "b.log", options="log_raw = true")))
        await wait_until(lambda: "log_raw" in get_devices(node)["main/"].options)
        await node.request("update", "secret/data/a", data={"key": "plain-value"})
    finally:
        resume.set()
    await delivery.wait_until_delivered()
    assert "plain-value" not in (tmp_path / "logs/a.log").read_text()
    assert "plain-value" in (tmp_path / "b.log").read_text()


async def test_active_node_without_the_audit_stanza_keeps_the_device_but_enforces_audit_file_dirs(node, rules):
    manager = node.core.audit_manager
    await node.core.active_duties.stop()
    manager.reload(rules(""))
    await node.core.active_duties.start()
    await node.request("read", "sys/mounts")
    await wait_until(lambda: any("audit_file_dirs" in entry.last_error for entry in manager.deliveries))
    assert "main/" in get_devices(node)
    await node.request("delete", "sys/audit/main")
    assert not get_devices(node)


async def test_declared_device_missing_after_a_restore_is_reported_and_enabled_again(node):
    await node.core.audit_manager.table.remove("main/")
    assert node.core.build_health_status()["missing_audit_devices"] == 1
    error = await node.expect_error("update", "sys/audit/main", type="file", options={"file_path": "discard"})
    assert error.messages[0] == "path already in use"
    node.core.on_state_replaced()
    await wait_until(lambda: "main/" in get_devices(node))
    assert "missing_audit_devices" not in node.core.build_health_status()


async def test_renaming_a_stanza_to_a_path_in_use_keeps_the_old_device(node, rules):
    await node.request("update", "sys/audit/api", type="file", options={"file_path": "discard"})
    node.core.audit_manager.reload(rules(format_stanza("discard", "api/inner")))
    with pytest.raises(BadRequest, match=r'server.hcl:3:1: audit device "api/inner/": path already in use'):
        await node.core.audit_manager.declared.apply()
    await restart_duties(node)
    assert set(get_devices(node)) == {"api/", "main/"}


async def test_renamed_stanza_removes_the_old_device_once_its_conflict_is_resolved(node, rules):
    await node.request("update", "sys/audit/api", type="file", options={"file_path": "discard"})
    manager = node.core.audit_manager
    for name in ("api/inner", "other"):
        manager.reload(rules(format_stanza("discard", name)))
        await manager.declared.apply_or_log()
    assert set(get_devices(node)) == {"api/", "other/"}


async def test_removing_an_unapplied_stanza_does_not_disable_an_api_created_device_at_the_same_path(node, rules):
    await node.request("update", "sys/audit/api", type="file", options={"file_path": "discard"})
    manager, main = node.core.audit_manager, format_stanza("discard")
    for text in (main + format_stanza("discard", "api", "log_raw = true"), main):
        manager.reload(rules(text))
    await manager.declared.apply()
    assert set(get_devices(node)) == {"api/", "main/"}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('audit "file" {}', "3:1: audit stanza requires a type and a path"),
        ('audit "disk" "a" {}', "3:1: unknown audit device type; valid types"),
        ('audit "file" "a/../b" {}', "3:1: audit stanza has an invalid path"),
        ('audit "file" "a" {}', "3:1: .* file_path is required"),
        ('audit "http" "a" {}', "3:1: .* uri is required"),
        (format_stanza("stdout", options='log_raw = "maybe"'), '3:1: .* "log_raw" must be true or false'),
        (format_stanza("stdout", options="mode = []"), "6:9: mode must be a string"),
        (format_stanza("stdout", options='prefix = "@"'), "3:1: .* requires allow_audit_log_prefixing"),
        (format_stanza("stdout") * 2, "9:1: .* conflicts with the path of the device at .*:3:1"),
        ("".join(format_stanza("stdout", f"d{number}") for number in range(17)), "99:1: .* limit of 16"),
    ],
    ids=range(10),
)
def test_invalid_audit_stanza_is_rejected_with_its_location(load, text, message):
    with pytest.raises(ConfigInvalid, match=f"server.hcl:{message}"):
        load(text)


@pytest.mark.parametrize(
    "text",
    ["audit = true", "audit { enabled = true }", 'audit "file" { path = "/a.log" }', 'audit { type = "file" }'],
)
def test_audit_stanza_that_vault_ignores_is_rejected_with_an_example_that_loads(load, text):
    with pytest.raises(ConfigInvalid, match="Vault ignores audit stanzas: remove this one") as error:
        load(text)
    (device,) = load(str(error.value).partition("in the form ")[2]).config.audit_devices
    assert device.type == "file"


def test_unknown_audit_stanza_option_causes_a_warning(load):
    notices = load(format_stanza("stdout", options="exclude = true")).notices
    assert any("exclude" in str(notice) for notice in notices)


def test_json_stanza_is_decoded(tmp_path):
    stanza = {"audit": [{"file": {"out": {"description": "d", "options": {"file_path": "stdout"}}}}]}
    (tmp_path / "a.json").write_text(json.dumps(stanza))
    (tmp_path / "b.hcl").write_text(BASE)
    (device,) = load_config([tmp_path], {}).config.audit_devices
    assert (device.type, device.path, device.description) == ("file", "out/", "d")
    assert device.options == {"file_path": "stdout"}


def test_audit_file_that_cannot_be_opened_fails_startup_and_operator_diagnose(load, tmp_path):
    config = load(format_stanza(tmp_path / "server.hcl/a.log")).config
    with pytest.raises(ConfigInvalid, match=r"server.hcl:3:1: .* unable to open"):
        check_audit_files(config)
    check_audit_files(config, unchanged=config.audit_devices)
    assert len(list(check_audit_stanzas(config))) == 1
    assert not list(check_audit_stanzas(load(format_stanza(tmp_path / "new/a.log")).config))
    assert not (tmp_path / "new").exists()
