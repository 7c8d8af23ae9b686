"""`agent -check` and `agent generate-config`."""

import pytest
from support.harness.clients.agents import Application, running_agent
from support.samples.agent_configs import AUTH, TEMPLATE

from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.cli.completion import list_candidates


def test_agent_fails_without_the_config_flag(strongroom):
    outcome = strongroom("agent")
    assert (outcome.code, outcome.err) == (1, "Must specify at least one config path using -config\n")


def test_check_of_a_valid_configuration_succeeds_without_a_request(strongroom, vault, tmp_path):
    (tmp_path / "a.hcl").write_text(AUTH + TEMPLATE)
    outcome = strongroom("agent", "-check", f"-config={tmp_path}/a.hcl")
    assert (outcome.code, outcome.out, outcome.err) == (0, "Success! The configuration is valid.\n", "")
    assert not vault.requests


@pytest.mark.parametrize(
    ("name", "has_tls", "message"),
    [
        ("GH_TOKEN", False, ""),
        ("PATH", False, 'Error: the env of the service "a" cannot list PATH, which selects the code'),
        ("GH_TOKEN", True, "Error: cannot load the broker's tls_cert_file and tls_key_file: no such file"),
    ],
)
def test_check_of_a_broker_reports_a_reserved_placeholder_and_a_missing_certificate(
    strongroom, tmp_path, name, has_tls, message
):
    tls = f'tls_cert_file = "{tmp_path}/tls.crt" tls_key_file = "{tmp_path}/tls.key"' if has_tls else ""
    service = f'service "a" {{ host = "a.test" secret = "secret/a" field = "key" env = ["{name}"] }}'
    block = f'broker {{ address = "127.0.0.1:8220" ca_key_file = "{tmp_path}/ca.key" {tls} {service} }}'
    (tmp_path / "a.hcl").write_text(AUTH + block)
    outcome = strongroom("proxy", "-check", f"-config={tmp_path}/a.hcl")
    assert outcome.code == (1 if message else 0)
    assert outcome.err.startswith(message)
    assert not (tmp_path / "ca.key").exists()


def test_check_reports_every_error_with_its_line(strongroom, tmp_path):
    (tmp_path / "a.tpl").write_text("one\ntwo {{ nonsense }}")
    (tmp_path / "a.hcl").write_text(
        f"""{AUTH}template {{ destination = "a" }}
        template {{
          destination = "b"
          contents = <<END
        MARKED
        {{{{ end }}}}
        END
        }}
        template {{
          destination = "c"
          source = "{tmp_path}/a.tpl"
        }}
        template {{
          destination = "d"
          source = "{tmp_path}/none.tpl"
        }}
        log_level = "loud"
        """.replace("\n        ", "\n")
    )
    outcome = strongroom("agent", "-check", f"-config={tmp_path}/a.hcl")
    assert outcome.code == 1
    for line, text in zip(
        outcome.err.splitlines(), ("a.hcl:5:", "a.hcl:10:", "a.tpl:2", "a.hcl:17:", "unknown log level"), strict=True
    ):
        assert text in line
    assert "MARKED" not in outcome.err
    assert "loud" not in outcome.err


def test_environment_overrides_the_file_and_vault_agent_addr_is_ignored(tmp_path):
    (tmp_path / "a.hcl").write_text(AUTH + 'vault {\n address = "http://file"\n namespace = "team"\n ca_cert = "ca"\n}')
    environ = {
        "VAULT_ADDR": "http://env",
        "VAULT_AGENT_ADDR": "http://self",
        "VAULT_CAPATH": "d",
        "BAO_MAX_RETRIES": "3",
    }
    plan = load_plan(AgentOptions(config_paths=(str(tmp_path),), environ=environ))
    assert (plan.settings.address, plan.settings.namespace, plan.settings.ca_cert) == ("http://env", "team", "")
    assert plan.config.vault.retries_max == 3


def test_shell_completion_offers_generate_config():
    assert list_candidates("vault agent gen") == ["generate-config"]


@pytest.mark.integration
async def test_generated_configuration_runs_and_passes_secrets_to_the_child_process(strongroom, dev_server, tmp_path):
    app = Application(dev_server.address, dev_server.token, tmp_path)
    app.write(f"secret/data/{app.name}/db", data={"user": "a", "pass-word": "b", 'pass "${word}': "c"})
    app.put("deep/api-key", "d")
    app.write(f"sys/mounts/{app.name}", type="kv")
    app.write(f"{app.name}/old", key="e")
    (tmp_path / ".vault-token").write_text(dev_server.token)
    paths = f"-path=secret/{app.name}/*", f"-path=secret/data/{app.name}/db", f"-path={app.name}/old"
    command = f"-exec=sh -c 'echo $DB_USER $DB_PASS_WORD $DB_PASS_WORD_2 $API_KEY_VALUE $OLD_KEY > {tmp_path}/out'"
    words = "agent", "generate-config", "-type=env-template", command, *paths, f"{tmp_path}/agent.hcl"
    assert strongroom(*words, VAULT_ADDR=app.address, VAULT_TOKEN=dev_server.token).code == 0
    async with running_agent(tmp_path / "agent.hcl") as agent:
        assert await agent.task == 0
    assert app.read("out") == "a c b d e\n"


@pytest.mark.parametrize(
    ("flags", "code", "message"),
    [
        ((), 1, "Please specify a -type flag"),
        (("-type=env-template", "-path=secret/*/a"), 2, "wildcard"),
        (("-type=env-template", "-path=secret/none"), 2, "could not read secret"),
    ],
)
def test_generate_config_writes_nothing_after_an_error(strongroom, tmp_path, flags, code, message):
    outcome = strongroom("agent", "generate-config", *flags, f"{tmp_path}/agent.hcl")
    assert (outcome.code, message in outcome.err, (tmp_path / "agent.hcl").exists()) == (code, True, False)


def test_generate_config_needs_no_path_and_keeps_the_namespace(strongroom, tmp_path):
    outcome = strongroom("agent", "generate-config", "-type=env-template", "-namespace=team", f"{tmp_path}/agent.hcl")
    assert (outcome.code, "has no env_template" in outcome.err) == (0, True)
    plan = load_plan(AgentOptions(config_paths=(f"{tmp_path}/agent.hcl",), environ={}))
    assert (plan.settings.namespace, plan.config.exec.command) == ("team", ("env",))
