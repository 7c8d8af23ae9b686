"""The warnings and errors that the agent reports before it starts."""

import pytest

from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan

AUTO_AUTH = 'auto_auth {\n method "token_file" { config = { token_file_path = "token" } }\n}\n'


def format_template(destination="out", more=""):
    return f'template {{\n destination = "{destination}"\n contents = "text"\n {more}\n}}\n'


@pytest.fixture
def load(tmp_path, monkeypatch):
    def load(blocks, **environ):
        (tmp_path / "agent.hcl").write_text(AUTO_AUTH + blocks)
        return load_plan(AgentOptions(config_paths=("agent.hcl",), environ=environ))

    monkeypatch.chdir(tmp_path)
    return load


@pytest.mark.parametrize(("entry", "name"), [("writetofile", "writeToFile"), ("plugins", "plugin"), ("files", "file")])
def test_misspelled_denylist_entry_is_rejected(load, entry, name):
    (error,) = load(format_template(more=f'function_denylist = ["{entry}"]')).errors
    assert error.startswith("agent.hcl:4")
    assert error.endswith(
        f"entry 1 of function_denylist matches no function that can be disabled; did you mean {name}?"
    )


@pytest.mark.parametrize(
    "entry", ["plugin", "sprig_*", "sprig_expandenv", "sprig_getHostByName", "key", "nomadVar", "tree", "slice"]
)
def test_denylist_entry_for_a_function_of_vault_is_accepted(load, entry):
    plan = load(format_template(more=f'function_denylist = ["{entry}"]'))
    assert (plan.errors, plan.notices) == ((), ())


@pytest.mark.parametrize("text", ["rw", "0649", "4755"])
def test_invalid_default_file_mode_is_rejected(load, text):
    (error,) = load(format_template(), STRONGROOM_TEMPLATE_PERMS=text).errors
    assert error.startswith("STRONGROOM_TEMPLATE_PERMS must be an octal file mode")


def test_skipping_certificate_verification_is_reported(load):
    (notice,) = load(format_template(), VAULT_SKIP_VERIFY="true").notices
    assert "certificate is not verified" in notice


def test_a_relative_and_an_absolute_path_to_one_destination_are_rejected(load, tmp_path):
    (error,) = load(format_template() + format_template(tmp_path / "out", 'perms = "0600"')).errors
    assert "is already rendered" in error


@pytest.mark.parametrize("destination", ["out", "./out"])
@pytest.mark.parametrize("more", ["", 'wait = "1s"\n exec {\n command = ["true"]\n env { custom = ["A=b"] }\n}'])
def test_repeated_template_is_rendered_once_with_a_warning(load, destination, more):
    plan = load(format_template(more=more) + format_template("other") + format_template(destination, more))
    assert not plan.errors
    assert [template.config.destination for template in plan.templates] == ["out", "other"]
    (notice,) = plan.notices
    assert "it repeats the template at agent.hcl:4" in notice


def test_only_unused_telemetry_settings_cause_a_warning(load):
    telemetry = 'telemetry { statsd_address = "127.0.0.1:8125" stackdriver_location = "a" usage_gauge_period = "1m" }'
    sink_notice, gauge_notice = load(format_template() + telemetry).notices
    assert "set statsd_address" in sink_notice
    assert gauge_notice.startswith("usage_gauge_period of telemetry has no effect in the agent")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32-be"])
def test_utf16_template_is_rejected(load, tmp_path, encoding):
    (tmp_path / "a.tpl").write_text('{{ env "A" }}', encoding)
    plan = load('template {\n source = "a.tpl"\n destination = "out"\n}')
    assert "a.tpl is UTF-16" in str(*plan.errors)


def test_template_error_for_a_key_with_a_dash_suggests_the_index_function(load):
    (error,) = load(format_template().replace("text", "{{ .Data.data.api-key }}")).errors
    assert "bad character U+002D '-'\nFor a key with a dash, use index" in error


def test_unreadable_configuration_causes_no_warning_about_exit_after_auth(tmp_path):
    (tmp_path / "a.hcl").write_text(AUTO_AUTH + format_template(), "utf-16")
    plan = load_plan(AgentOptions(config_paths=(f"{tmp_path}/a.hcl",), environ={}, overrides={"exit_after_auth": True}))
    assert (plan.notices, "like UTF-16" in str(*plan.errors)) == ((), True)
