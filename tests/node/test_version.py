"""The reported version decides which fields clients send."""

from importlib import metadata

from strongroom_node.cli.version import format_version_line
from strongroom_node.core.bootstrap import PRODUCT_VERSION


def test_the_server_and_the_cli_report_vault_1_21():
    version, _, build = PRODUCT_VERSION.partition("+")
    assert version == "1.21.0"
    assert "ent" in build  # the Terraform provider checks for this
    assert "+ent" not in PRODUCT_VERSION  # clients that see this call `sys/license`
    assert format_version_line().startswith(f"Vault v{version} ")


def test_server_and_cli_report_the_installed_build():
    installed = metadata.version("strongroom")
    assert f"1.21.0+strongroom.{installed.replace('+', '.')}.ent" == PRODUCT_VERSION
    assert format_version_line().endswith(f"(strongroom {installed})")
