"""`sys/settings` exports the paths that are declared as settings, and each can be written back."""

import threading

import pytest
from support.harness.node import running_node
from support.suites.record_suite import EXAMPLES, NAMES

from strongroom_node.auth import registry as auth
from strongroom_node.policy.table import RuleTable
from strongroom_node.sdk.errors import BadRequest

SYSTEM = {
    "sys/policies/acl/team/dev": {"policy": 'path "secret/data/dev" { capabilities = ["read"] }'},
    "sys/policies/password/short": {"policy": 'length = 9\nrule "charset" { charset = "abc" }'},
    "sys/quotas/config": {"rate_limit_exempt_paths": ["sys/internal"]},
    "sys/quotas/rate-limit/all": {"rate": 5000, "interval": "2s"},
    "sys/rotate/config": {"interval": "1000h", "max_operations": 5_000_000},
}

BUILT_IN = {"sys/policies/acl/root", "identity/oidc/assignment/allow_all"}
"""Settings that are exported but read-only."""


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


@pytest.mark.integration
async def test_every_setting_is_exported_and_can_be_written_back(node):
    for path, values in SYSTEM.items():
        await node.request("update", path, **values)
    written = {*SYSTEM}
    for kind, examples in EXAMPLES.items():
        mount = {"identity": "identity/", "token": "auth/token/"}.get(kind)
        if mount is None:
            name = kind.removeprefix("secrets/")
            table_path, mount = ("sys/auth", f"auth/{name}/") if kind in auth.BUILTIN else ("sys/mounts", f"{name}/")
            await node.request("update", f"{table_path}/{name}", type=name)
        declared = {path.pattern: path for path in node.core.components.router.find(mount).table.paths if path.setting}
        for pattern, values in examples.items():
            if pattern in declared and isinstance(values, dict):
                prefix, brace, _ = pattern.partition("{")
                path = mount + (prefix + NAMES.get(pattern, ("a",))[0] if brace else pattern)
                await node.request("update", path, **values)
                written.add(path)
    before = (await node.request("read", "sys/settings")).data["settings"]
    assert before.keys() >= written
    assert "s3cret" not in str(before)
    for path, values in before.items():
        data = (await node.request("read", path)).data
        counter = {"version": data["version"]} if path.startswith("sys/policies/acl/") else {}  # each write raises it
        assert data == values | counter, "every other field of the response is declared"
        if path in BUILT_IN:
            assert isinstance(await node.expect_error("update", path, **values), BadRequest)
        else:
            await node.request("update", path, **values)
    after = (await node.request("read", "sys/settings")).data["settings"]
    assert after == before


async def test_export_is_paginated_and_has_only_the_settings_that_the_caller_may_read(node):
    for name in ("a", "b", "c", "d"):
        await node.policy(name, f'path "{name}" {{ capabilities = ["read"] }}')
    rules = ("a", "c", "d")
    await node.policy(
        "reader",
        "".join(f'path "sys/policies/acl/{name}" {{ capabilities = ["read"] }} ' for name in rules)
        + 'path "sys/settings" { capabilities = ["read"] }',
    )
    token, exported, after = await node.token("reader"), [], ""
    while True:
        data = (await node.request("read", "sys/settings", token, after=after, limit=2)).data
        assert len(data["settings"]) <= 2
        exported += data["settings"]
        after = data.get("after")
        if not after:
            break
        assert after in exported, "the cursor must not reveal an unreadable setting"
        if after == "sys/policies/acl/c":
            await node.request("delete", after)  # the cursor's record may be deleted between pages
    assert exported == [f"sys/policies/acl/{name}" for name in rules]
    assert isinstance(await node.expect_error("read", "sys/settings", after="sys/health"), BadRequest)


async def test_corrupt_record_does_not_hide_the_others(node):
    await node.request("update", "sys/mounts/database", type="database")
    for name in ("a", "b"):
        await node.request("update", f"database/roles/{name}", db_name="pg")
    with node.core.components.router.find("database/").engine.view.transaction() as tx:
        tx.put("role/a", b"\xc1")
    await tx.commit()
    response = await node.request("read", "sys/settings")
    assert "database/roles/b" in response.data["settings"]
    assert list(response.warnings) == ["database/roles/a is omitted: its record is corrupt"]


async def test_export_compiles_a_large_policy_for_each_mount_off_the_event_loop(monkeypatch):
    threads, compile_canonical = set(), RuleTable.compile_canonical

    def record_thread(table, *args):
        threads.add(threading.current_thread())
        return compile_canonical(table, *args)

    paths = ["sys/settings", "auth/+/role/a", *(f"+/other{number}" for number in range(500))]
    async with running_node() as node:
        await node.policy("large", "\n".join(f'path "{path}" {{ capabilities = ["read"] }}' for path in paths))
        await node.request("update", "sys/auth/approle", type="approle")
        for name in "ab":
            await node.request("update", f"auth/approle/role/{name}")
        token = await node.token("large")
        monkeypatch.setattr(RuleTable, "compile_canonical", record_thread)
        assert list((await node.request("read", "sys/settings", token)).data["settings"]) == ["auth/approle/role/a"]
    assert threads
    assert threading.current_thread() not in threads
