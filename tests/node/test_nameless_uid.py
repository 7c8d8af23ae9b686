"""Under a UID without a name or a home directory, such as a container's `runAsUser`."""

import pwd
import subprocess
import sys

import pytest

from .cli.conftest import strongroom, vault  # noqa: F401

IMPORT_SCRIPT = """
import importlib, os, pwd, sys
pwd.getpwuid = {}.__getitem__
importlib.import_module(sys.argv[1])
assert "LOGNAME" not in os.environ
"""


@pytest.fixture(autouse=True)
def nameless_uid(monkeypatch, tmp_path):
    for name in ("LOGNAME", "USER", "LNAME", "USERNAME", "HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)
    monkeypatch.chdir(tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize(
    "module", ["strongroom_cluster.mysql.connection", "strongroom_node.engines.database.plugins.mysql"]
)
def test_mysql_driver_is_imported(module):
    subprocess.run([sys.executable, "-c", IMPORT_SCRIPT, module], check=True)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["ssh", "-mode=otp", "db.test"], "use USER@db.test"),
        (["operator", "new-cluster", "-local", "-out=~/cluster"], "home directory is unknown"),
        (
            ["operator", "new-cluster", "-local", "-out=cluster", "-ca-cert=~/ca", "-ca-key=~/key", "a", "b", "c"],
            "home directory is unknown",
        ),
    ],
)
def test_command_that_needs_the_name_or_the_home_directory_says_so(strongroom, words, message):  # noqa: F811
    outcome = strongroom(*words, HOME="")
    assert outcome.code == 1
    assert message in outcome.err


def test_agent_configuration_is_generated(strongroom):  # noqa: F811
    assert strongroom("agent", "generate-config", "-type=env-template", HOME="").code == 0
