"""What the agent reports before it starts."""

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


def test_a_denylist_entry_that_disables_nothing_is_reported(load):
    (notice,) = load(format_template(more='function_denylist = ["plugin", "sprig_*", "writetofile"]')).notices
    assert notice.startswith("agent.hcl:4")
    assert '"writetofile" in function_denylist matches no function' in notice


def test_skipping_certificate_verification_is_reported(load):
    (notice,) = load(format_template(), VAULT_SKIP_VERIFY="true").notices
    assert "certificate is not verified" in notice


def test_a_relative_and_an_absolute_path_to_one_destination_are_rejected(load, tmp_path):
    (error,) = load(format_template() + format_template(tmp_path / "out")).errors
    assert "is already rendered" in error
