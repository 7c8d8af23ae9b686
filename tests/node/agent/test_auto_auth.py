"""Auto-auth logs in with each method, backs off, and keeps its token valid."""

import time

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from support.harness.clients.agents import running_agent
from support.harness.clocks import ManualClock

from strongroom_node.agent.config.methods import METHODS
from strongroom_node.agent.config.schema import MethodConfig
from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.login_methods import build_login_method

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]


def build_auto_auth(app, method: str, config: str, more: str = "") -> str:
    return (
        f'auto_auth {{\n method "{method}" {{\n mount_path = "auth/{app.name}-2"\n exit_on_err = true\n config = {{\n {config}\n}}\n}}\n'
        f"{app.sink()} {more}\n}}"
    )


@pytest.mark.parametrize("method", METHODS)
def test_every_configurable_auto_auth_method_can_be_instantiated(method):
    settings = {name: "x" if setting.is_required else setting.default for name, setting in METHODS[method].items()}
    assert callable(build_login_method(MethodConfig(type=method, mount_path="auth/x", settings=settings)).log_in)


async def test_password_file_is_removed_and_its_content_is_cached(app):
    app.write(f"sys/auth/{app.name}-2", type="userpass")
    app.write(f"auth/{app.name}-2/users/ann", password="MARKED", token_ttl=600, token_max_ttl=600)
    (app.directory / "password").write_bytes(b"MARKED\r\n")
    config = f'username = "ann"\n password_file_path = "{app.directory}/password"'
    async with running_agent(app.configure(build_auto_auth(app, "userpass", config)), ManualClock()) as agent:
        await agent.wait_for(lambda: app.read("token"))
        first = app.read("token")
        assert app.read("password") is None
        app.write("auth/token/revoke", token=first)
        await agent.wait_for(lambda: app.read("token") != first, step=50)  # noticed at the renewal


async def test_new_token_in_the_token_file_is_used_after_reauthentication(app):
    tokens = [app.write("auth/token/create", policies=["default"])["auth"]["client_token"] for _ in range(2)]
    (app.directory / "source").write_text(tokens[0])
    config = f'token_file_path = "{app.directory}/source"'
    auto_auth = build_auto_auth(app, "token_file", config, "enable_reauth_on_new_credentials = true")
    async with running_agent(app.configure(auto_auth), ManualClock()) as agent:
        await agent.wait_for(lambda: app.read("token") == tokens[0])
        (app.directory / "source").write_text(tokens[1] + "\n")
        await agent.wait_for(lambda: app.read("token") == tokens[1], step=1)


async def test_the_token_is_renewed_at_two_thirds_of_its_ttl(app):
    clock = ManualClock()
    async with running_agent(app.configure(), clock) as agent:
        await agent.wait_for(lambda: app.read("token"))
        await clock.skip(24_000)
        await agent.wait_for(lambda: app.write("auth/token/lookup", token=app.read("token")).get("last_renewal_time"))
        assert (agent.metric("auth.success"), agent.metric("authenticated")) == (1, 1)


async def test_failed_logins_back_off_until_a_new_credential_appears(app):
    secret_id = app.read("secret-id")
    (app.directory / "secret-id").write_text("MARKED")
    clock = ManualClock()
    auto_auth = app.auto_auth(app.sink(), method='min_backoff = "100s"\n max_backoff = "300s"')
    async with running_agent(app.configure(auto_auth), clock) as agent:
        for delay in (100, 200, 300):  # a fifth failure would lock the role out
            await clock.skip(delay)
        await agent.wait_for(lambda: agent.metric("auth.failure") == 4)
        assert agent.metric("authenticated") == 0
        (app.directory / "secret-id").write_text(secret_id)
        await clock.skip(1)
        await agent.wait_for(lambda: app.read("token"))


async def test_after_a_restart_the_error_names_the_option_that_removed_the_secret_id(app):
    config = app.configure(app.auto_auth(app.sink(), method="exit_on_err = true", config=""), "exit_after_auth = true")
    async with running_agent(config) as agent:
        assert await agent.task == 0
    async with running_agent(config) as agent:
        with pytest.raises(AgentFailed, match="remove_secret_id_file_after_reading"):
            await agent.task


async def test_agent_warns_once_about_an_already_unwrapped_secret_id_and_waits_for_a_new_one(app, log):
    path = f"{app.role_path}/secret-id"

    def wrap() -> str:
        token = app.root.with_settings(wrap_ttl="5m").call("PUT", path, {}).envelope().wrap_info["token"]
        (app.directory / "secret-id").write_text(token)
        return token

    app.write("sys/wrapping/unwrap", token=wrap())
    auto_auth = app.auto_auth(app.sink(), config=f'secret_id_response_wrapping_path = "{path}"')
    async with running_agent(app.configure(auto_auth), ManualClock()) as agent:
        await agent.wait_for(lambda: agent.metric("auth.failure") >= 3, step=1)
        wrap()
        await agent.wait_for(lambda: app.read("token"), step=1)
    assert log.getvalue().count("someone else may have read it") == 1


@pytest.mark.parametrize(
    ("method", "file_setting", "is_removed"), [("jwt", "path", True), ("kubernetes", "token_path", False)]
)
async def test_auto_auth_logs_in_with_the_jwt_file_and_the_configured_role(app, method, file_setting, is_removed):
    """Both methods send the same request, so a jwt mount can verify either."""
    key = ECKey.generate_key("P-256")
    app.write(f"sys/auth/{app.name}-2", type="jwt")
    app.write(f"auth/{app.name}-2/config", jwt_validation_pubkeys=[key.as_pem(private=False).decode()])
    app.write(f"auth/{app.name}-2/role/web", role_type="jwt", user_claim="sub", bound_subject="app")
    (app.directory / "jwt").write_text(jwt.encode({"alg": "ES256"}, {"sub": "app", "iat": int(time.time())}, key))
    config = f'role = "web"\n {file_setting} = "{app.directory}/jwt"'
    async with running_agent(app.configure(build_auto_auth(app, method, config))) as agent:
        await agent.wait_for(lambda: app.read("token"))
    assert app.write("auth/token/lookup", token=app.read("token"))["meta"]["role"] == "web"
    assert (app.read("jwt") is None) == is_removed
