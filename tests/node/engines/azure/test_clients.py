"""The manual's commands and hvac against server processes, which start without loading anything for Azure."""

import os
import subprocess
import sys
import time

import hvac
import pytest
from support.fakes.azure.graph import OWNED_APPLICATIONS
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT
from support.harness.manual import PROJECT, read_steps, run_steps
from support.servers.server import BINARY, running_dev

pytestmark = pytest.mark.integration


def test_documented_commands_and_hvac_work_against_a_server(azure, tmp_path):
    azure.clock.now = time.time()
    application = azure.add_application(OWNED_APPLICATIONS)
    azure.arm.assign(application, "User Access Administrator")
    azure.arm.assign(azure.run_on_vm(), "Reader")
    variables = {"SUBSCRIPTION_ID": SUBSCRIPTION, "TENANT_ID": TENANT, "CLIENT_ID": application.client_id}
    variables |= {"CLIENT_SECRET": application.client_secret, "PATH": f"{BINARY.parent}:{os.environ['PATH']}"}
    steps = [step for kind in ("engines", "auth") for step in read_steps(PROJECT / f"docs/reference/{kind}/azure.md")]
    with running_dev() as server:
        run_steps(steps, tmp_path, {**variables, "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
        client = hvac.Client(server.address, server.token)
        engine = client.secrets.azure
        engine.create_or_update_role("read", [{"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"}])
        assert engine.list_roles()["keys"] == ["deploy", "read"]
        assert azure.graph.find_login(*map(engine.generate_credentials("read").get, ("client_id", "client_secret")))
        engine.configure(SUBSCRIPTION, TENANT, environment="AzureUSGovernmentCloud")
        assert engine.read_config()["environment"] == "AzureUSGovernmentCloud"
        engine.delete_config()
        assert not any(engine.read_config().values())
        client.adapter.close()


def test_startup_imports_no_cloud_module_and_the_plugins_import_no_azure_library():
    program = """if True:
        import sys
        import strongroom_node.assembly, strongroom_node.server.node
        auto_join_parser = {"strongroom_node.ha.join.clouds", "strongroom_node.ha.join.clouds.queries"}
        assert {name for name in sys.modules if "azure" in name or ".cloud" in name} == auto_join_parser
        import strongroom_node.auth.azure, strongroom_node.engines.azure, strongroom_node.seals.azurekeyvault
        assert not {"azure", "msal", "requests"} & sys.modules.keys()
    """
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)
