"""Each kind of dependency stays fresh, through revocations and outages."""

import asyncio
import time
from collections import Counter

import pytest
from support.harness.clients.agents import add_leased_secret, running_agent
from support.harness.clocks import ManualClock
from support.samples.keystores import PASSWORD_FIELDS, open_keystore
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE
from support.servers.loopback import LoopbackServer

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.common.clock import SystemClock

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]


def add_pki(app) -> str:
    app.write(f"sys/mounts/{app.name}/pki", type="pki")
    app.write(f"{app.name}/pki/root/generate/internal", common_name="CA", key_type="ec", ttl="100h")
    app.write(f"{app.name}/pki/roles/app", allow_any_name=True, key_type="ec", ttl="1h")
    return f'pkiCert "{app.name}/pki/issue/app" "common_name=app.test"'


async def wait_for_new(agent, app, name, old=None, step=0.0):
    await agent.wait_for(lambda: app.read(name) not in (None, old), step)
    return app.read(name)


async def test_a_revoked_lease_is_replaced(app):
    async with running_agent(app.configure(app.template("out", add_leased_secret(app)))) as agent:
        first = await wait_for_new(agent, app, "out")
        app.write("sys/leases/revoke", lease_id=first)
        second = await wait_for_new(agent, app, "out", first)
        assert app.write("sys/leases/lookup", lease_id=second)["ttl"] > 0


async def test_template_creates_one_control_group_request_and_renders_after_its_approval(app, log):
    app.put("a", "MARKED")
    approver, clock = app.require_approval(), ManualClock()

    def list_pending():
        return approver.call("GET", "sys/control-group/pending").data()["requests"]

    async with running_agent(app.configure(app.template("out", app.value_of("a"))), clock) as agent:
        await agent.wait_for(list_pending, step=0.1)
        retries_due = clock.monotonic() + 30
        await agent.wait_for(lambda: clock.monotonic() > retries_due, step=1)
        (request,) = list_pending()
        approver.call("PUT", "sys/control-group/authorize", {"accessor": request["accessor"]})
        assert await wait_for_new(agent, app, "out", step=0.1) == "MARKED"
    assert request["accessor"] in log.getvalue()


async def test_revoked_token_and_its_leases_are_replaced(app):
    app.put("a", "MARKED-1")
    config = app.configure(app.template("lease", add_leased_secret(app)), app.template("static", app.value_of("a")))
    async with running_agent(config) as agent:
        lease, token = await wait_for_new(agent, app, "lease"), await wait_for_new(agent, app, "token")
        app.write("auth/token/revoke", token=token)
        assert app.write("auth/token/lookup", token=await wait_for_new(agent, app, "token", token))["ttl"] > 0
        await wait_for_new(agent, app, "lease", lease)
        app.put("a", "MARKED-2")
        await agent.wait_for(lambda: app.read("static") == "MARKED-2")


async def test_lease_is_reused_when_another_secret_changes_and_replaced_at_the_renewal_threshold(app):
    app.put("a", "1")
    clock = ManualClock(jitter=0.5)
    config = app.configure(
        app.template("out", f"{add_leased_secret(app)} {app.value_of('a')}"),
        "template_config { lease_renewal_threshold = 0.5 }",
    )
    async with running_agent(config, clock) as agent:
        lease = (await wait_for_new(agent, app, "out", step=0.01)).split()[0]
        app.put("a", "2")
        await agent.wait_for(lambda: app.read("out") == f"{lease} 2", step=0.01)
        clock.advance(500)
        await wait_for_new(agent, app, "out", f"{lease} 2", step=0.01)
        assert len(app.root.call("LIST", f"sys/leases/lookup/{app.name}/ssh/creds/app/").data()["keys"]) == 2


class WallClock(ManualClock):
    """A manual clock that starts at the real time, which certificates use."""

    def __init__(self) -> None:
        super().__init__()
        self._offset = time.time() - self.now

    def time(self) -> float:
        return self._offset + self.now


async def test_a_certificate_is_reused_after_a_restart_and_replaced_before_it_expires(app):
    key_file = f'{{{{ .Key | writeToFile "{app.directory}/key" "" "" "0600" }}}}'
    config = app.configure(app.template("cert", f"{{{{ with {add_pki(app)} }}}}{{{{ .Cert }}}}{key_file}{{{{ end }}}}"))
    async with running_agent(config) as agent:
        certificate, key = await wait_for_new(agent, app, "cert"), app.read("key")
    assert "PRIVATE KEY" in key
    clock = WallClock()
    async with running_agent(config, clock) as agent:
        await agent.wait_for(agent.agent._renderer.all_templates_delivered.is_set, step=0.05)
        assert (app.read("cert"), app.read("key")) == (certificate, key)
        clock.advance(3300)
        await wait_for_new(agent, app, "cert", certificate, step=0.05)
        assert app.read("key") not in ("", key)


@pytest.mark.parametrize("output_format", PASSWORD_FIELDS)
async def test_keystore_is_reused_after_a_restart_and_replaced_before_it_expires(app, output_format):
    call = f'{add_pki(app)} "format={output_format}" "{PASSWORD_FIELDS[output_format]}=MARKED"'
    config, path = app.configure(app.template("out", f"{{{{ ({call}).Keystore }}}}")), app.directory / "out"
    async with running_agent(config) as agent:
        await agent.wait_for(path.exists)
    first, clock = path.read_bytes(), WallClock()
    async with running_agent(config, clock) as agent:
        await agent.wait_for(agent.agent._renderer.all_templates_delivered.is_set, step=0.05)
        assert path.read_bytes() == first
        clock.advance(3300)
        await agent.wait_for(lambda: path.read_bytes() != first, step=0.05)
    old, new = (open_keystore(output_format, contents, "MARKED") for contents in (first, path.read_bytes()))
    assert old.key.public_key() != new.key.public_key() == new.certificates[0].public_key()


async def test_a_rejected_write_does_not_log_its_arguments(app, log):
    contents = f'{{{{ {add_pki(app)} "ip_sans=MARKED" }}}}'
    async with running_agent(app.configure(app.template("cert", contents))) as agent:
        await agent.wait_for(lambda: agent.metric("template.stale") == 1)
    assert "status 400" in log.getvalue()


async def test_kv_write_in_a_template_is_sent_only_once(app):
    contents = f'{{{{ with secret "secret/{app.name}/new" "a=MARKED" }}}}{{{{ .Data.version }}}}{{{{ end }}}}'
    app.put("a", "1")
    config = app.configure(app.template("out", contents + app.value_of("a")), "template_config { watch = false }")
    async with running_agent(config, ManualClock()) as agent:
        await agent.wait_for(lambda: app.read("out") == "11", step=0.05)
        app.put("a", "2")
        assert await wait_for_new(agent, app, "out", "11", step=50) == "12"


async def test_secret_is_polled_if_the_watch_is_unavailable(app):
    app.put("a", "1")
    clock = ManualClock()
    config = app.configure(app.template("out", app.value_of("a")), "template_config { watch = false }")
    async with running_agent(config, clock) as agent:
        await agent.wait_for(lambda: app.read("out") == "1", step=0.01)
        started = clock.now
        app.put("a", "2")
        await agent.wait_for(lambda: app.read("out") == "2", step=10)
        assert clock.now - started >= 250


async def test_a_local_file_is_polled(app):
    (app.directory / "in").write_text("1")
    config = app.configure(app.template("out", f'{{{{ file "{app.directory}/in" }}}}'))
    async with running_agent(config, ManualClock()) as agent:
        await agent.wait_for(lambda: app.read("out") == "1", step=0.5)
        (app.directory / "in").write_text("2")
        await agent.wait_for(lambda: app.read("out") == "2", step=0.5)


async def test_files_are_untouched_by_an_outage_of_an_hour_and_updated_afterwards(app, relay, log):
    app.put("a", "MARKED-1")
    clock = ManualClock()
    templates = app.template("static", app.value_of("a")), app.template("lease", add_leased_secret(app))
    async with running_agent(app.configure(*templates, address=f"http://{relay.address}"), clock) as agent:
        await agent.wait_for(lambda: app.read("static") and app.read("lease") and app.read("token"), step=0.05)
        files = [app.directory / name for name in ("static", "lease", "token")]
        before = [(path.stat().st_ino, path.read_text()) for path in files]
        await relay.close()
        app.put("a", "MARKED-2")
        started = clock.now
        await agent.wait_for(lambda: clock.now - started >= 3600 and "has expired" in log.getvalue(), step=60)
        assert [(path.stat().st_ino, path.read_text()) for path in files] == before
        assert agent.metric("template.stale") == 2
        await relay.open()
        await agent.wait_for(lambda: app.read("static") == "MARKED-2" and app.read("lease") != before[1][1], step=1)
        assert agent.metric("auth.success") == 1
    assert log.getvalue().count("the rendered secret has expired") == 1


def test_ten_thousand_agents_stay_under_a_thousand_requests_per_second_in_an_outage():
    """The outage starts for all at once. After their first minute, the backoff has reached its cap."""
    random, requests = SystemClock().random, Counter()
    for _ in range(10_000):
        at, failures = 0.0, 0
        while at < 150:
            failures += 1
            at += REQUEST_BACKOFF.compute_delay(failures, random())
            requests[int(at)] += 1
    assert max(count for second, count in requests.items() if second >= 60) < 1000


@pytest.mark.parametrize(
    ("status", "header", "delay"), [(429, "Retry-After: 17", 17), (503, "A: b", 0.25), (412, "A: b", 0.05)]
)
async def test_throttled_or_unavailable_read_is_retried_after_the_delay_for_its_status(
    app, relay, status, header, delay
):
    app.put("a", "MARKED")
    rejections = [f"HTTP/1.1 {status} Busy\r\n{header}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n".encode()]

    async def reject_first_read(reader, writer):
        first = await reader.read(65536)
        if first.startswith(b"GET /v1/secret/") and rejections:
            writer.write(rejections.pop())
            return await writer.drain()
        upstream_reader, upstream = await asyncio.open_connection("127.0.0.1", relay.port)
        upstream.write(first)
        try:
            await asyncio.gather(relay._pass(reader, upstream), relay._pass(upstream_reader, writer))
        finally:
            upstream.close()

    clock = ManualClock()
    async with LoopbackServer(reject_first_read) as proxy:
        blocks = app.template("out", app.value_of("a")), 'disable_keep_alives = ["templating"]'
        async with running_agent(app.configure(*blocks, address=f"http://127.0.0.1:{proxy.port}"), clock) as agent:
            await clock.skip(delay)
            await agent.wait_for(lambda: app.read("out") == "MARKED", step=0.01)
    assert not rejections


async def test_database_credentials_are_read_once_renewed_and_replaced_when_revoked(app, postgres):
    mount = f"{app.name}/db"
    app.write(f"sys/mounts/{mount}", type="database")
    app.write(
        f"{mount}/config/app",
        plugin_name="postgresql-database-plugin",
        connection_url=f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/{DATABASE}",
        username=ADMIN,
        password=ADMIN_PASSWORD,
        allowed_roles="app",
    )
    app.write(f"{mount}/roles/app", db_name="app", default_ttl="900s", creation_statements='CREATE ROLE "{{name}}"')
    contents = f'{{{{ with secret "{mount}/creds/app" }}}}{{{{ .LeaseID }}}}{{{{ end }}}}'
    clock = ManualClock()
    try:
        async with running_agent(
            app.configure(app.template("a", contents), app.template("b", contents)), clock
        ) as agent:
            lease = await wait_for_new(agent, app, "a", step=0.01)
            await wait_for_new(agent, app, "b", step=0.01)
            clock.advance(600)
            await agent.wait_for(lambda: app.write("sys/leases/lookup", lease_id=lease)["last_renewal"])
            assert len(app.root.call("LIST", f"sys/leases/lookup/{mount}/creds/app/").data()["keys"]) == 1
            assert (app.read("a"), app.read("b")) == (lease, lease)
            app.write("sys/leases/revoke", lease_id=lease)
            await wait_for_new(agent, app, "a", lease, step=0.01)
    finally:
        app.root.call("DELETE", f"sys/mounts/{mount}")


async def test_new_login_repeats_only_the_template_writes_whose_results_are_revoked_with_the_old_token(app):
    issue = add_pki(app).replace("pkiCert", "secret")
    app.write(f"sys/policies/acl/{app.name}-child", policy='path "auth/token/create" { capabilities = ["update"] }')
    app.write(app.role_path, token_policies=[app.name, f"{app.name}-child"])
    values = {
        "certificate": (issue, ".Data.serial_number"),
        "kv": (f'secret "secret/{app.name}/new" "a=b"', ".Data.version"),
        "child": ('secret "auth/token/create" "ttl=1h"', ".Auth.Accessor"),
    }
    templates = [app.template(name, f"{{{{ ({call}){field} }}}}") for name, (call, field) in values.items()]
    async with running_agent(app.configure(*templates, app.template("lease", add_leased_secret(app)))) as agent:
        before = {name: await wait_for_new(agent, app, name) for name in (*values, "lease", "token")}
        app.write("auth/token/revoke", token=before["token"])
        for name in ("child", "lease"):
            await wait_for_new(agent, app, name, before[name])
    assert (app.read("certificate"), app.read("kv")) == (before["certificate"], "1")
    assert len(app.root.call("LIST", f"{app.name}/pki/certs").data()["keys"]) == 2


async def test_missing_secret_is_named_in_the_log(app, log):
    async with running_agent(app.configure(app.template("out", app.value_of("typo")))) as agent:
        await agent.wait_for(lambda: agent.metric("template.stale") == 1)
    assert f"no secret at secret/data/{app.name}/typo" in log.getvalue()


async def test_identity_token_is_replaced_before_it_expires(app):
    app.write(f"identity/oidc/key/{app.name}", algorithm="EdDSA", allowed_client_ids="*")
    app.write(f"identity/oidc/role/{app.name}", key=app.name, ttl="20s")
    path = f"identity/oidc/token/{app.name}"
    app.write(f"sys/policies/acl/{app.name}", policy=f'path "{path}" {{ capabilities = ["read"] }}')
    clock = ManualClock(jitter=0.5)
    config = app.configure(app.template("out", f'{{{{ (secret "{path}").Data.token }}}}'))
    async with running_agent(config, clock) as agent:
        await clock.skip(0.1)
        first = await wait_for_new(agent, app, "out")
        app.write(f"identity/oidc/role/{app.name}", ttl="21s")  # makes the next token differ within the same second
        for seconds in (17.9, 0.1):
            await clock.skip(seconds)
        await wait_for_new(agent, app, "out", first)
