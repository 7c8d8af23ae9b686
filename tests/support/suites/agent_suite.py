"""What the agent must do against any server. A subclass provides the fixture `server`."""

import json

import pytest
from support.harness.clients.agents import Application, add_leased_secret, running_agent

POLL = 'template_config { static_secret_render_interval = "250ms" }'


class AgentSuite:
    @pytest.fixture
    def app(self, server, tmp_path):
        return Application(server.address, server.token, tmp_path)

    async def test_agent_renders_each_of_twenty_changes_by_polling(self, app):
        app.put("a", "start")
        async with running_agent(app.configure(app.template("out", app.value_of("a")), POLL)) as agent:
            for number in range(20):
                app.put("a", number)
                await agent.wait_for(lambda: app.read("out") == str(number))
            assert agent.metric("auth.success") == 1

    async def test_revoked_token_and_its_lease_are_replaced(self, app):
        app.put("a", "1")
        templates = app.template("static", app.value_of("a")), app.template("lease", add_leased_secret(app))
        async with running_agent(app.configure(*templates, POLL)) as agent:
            await agent.wait_for(lambda: app.read("static") and app.read("lease") and app.read("token"))
            token, lease = app.read("token"), app.read("lease")
            app.write("auth/token/revoke", token=token)
            await agent.wait_for(lambda: app.read("token") != token and app.read("lease") != lease)
            assert app.write("sys/leases/lookup", lease_id=app.read("lease"))["ttl"] > 0

    async def test_deleted_or_forbidden_secret_changes_no_file_and_causes_no_new_login(self, app):
        app.put("a", "1")
        templates = app.template("out", app.value_of("a")), app.template("no", '{{ secret "secret/other" }}')
        async with running_agent(app.configure(*templates, POLL)) as agent:
            await agent.wait_for(lambda: app.read("out") == "1")
            app.delete("a")
            await agent.wait_for(lambda: agent.metric("template.stale") == 2)
            assert (app.read("out"), app.read("no"), agent.metric("auth.success")) == ("1", None, 1)

    async def test_a_sink_with_wrap_ttl_holds_a_wrapped_token(self, app):
        config = app.configure(app.auto_auth(app.sink(more='wrap_ttl = "1m"')), "exit_after_auth = true")
        async with running_agent(config) as agent:
            assert await agent.task == 0
        token = app.write("sys/wrapping/unwrap", token=json.loads(app.read("token"))["token"])["token"]
        assert app.name in app.write("auth/token/lookup", token=token)["policies"]
