"""The environment of the server's child processes."""

from strongroom_node.process.environment import build_child_environment


def test_child_inherits_the_interpreter_settings_but_no_credentials(monkeypatch):
    for name in ("PYTHONPATH", "LC_ALL", "VAULT_TOKEN", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "value")
    environment = build_child_environment()
    assert (environment["PYTHONPATH"], environment["LC_ALL"]) == ("value", "value")
    assert environment.keys().isdisjoint({"VAULT_TOKEN", "AWS_SECRET_ACCESS_KEY"})
