"""Settings that the provider sends only to Vault Enterprise take effect.

Terraform's state shows the configured value even if the provider omitted it, so these tests query the server.
"""

from contextlib import closing
from pathlib import Path

import psycopg2
import pytest

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

CONFIGURATION = Path(__file__).with_name("enterprise") / "main.tf"
ROTATED_DAILY = ("directory/config", "azure/config", "auth/azure/config", "gcp/config", "auth/gcp/config")


def connect(postgresql, user, password):
    host, port = postgresql["address"].split(":")
    return closing(psycopg2.connect(host=host, port=port, dbname=postgresql["database"], user=user, password=password))


def has_initial_password(postgresql, user):
    try:
        with connect(postgresql, user, "initial"):
            return True
    except psycopg2.OperationalError as error:
        if "password authentication failed" not in str(error):
            raise
        return False


@pytest.fixture
def terraform(
    strongroom_target, initialized_terraform, tmp_path, postgresql_variable, ldap_tree_variable, gcp_key_variable
):
    administrator = postgresql_variable["username"], postgresql_variable["password"]
    with connect(postgresql_variable, *administrator) as connection, connection, connection.cursor() as cursor:
        cursor.execute("CREATE ROLE rotated LOGIN")
        for user in ("app", "report", "rotated"):
            cursor.execute(f"ALTER ROLE {user} PASSWORD 'initial'")
    terraform = initialized_terraform.copy(tmp_path / "work", [CONFIGURATION], strongroom_target.environment)
    terraform.variables = {
        "changed": False,
        "version_override": None,
        "postgresql": postgresql_variable,
        "ldap_tree": ldap_tree_variable,
        "gcp_key": gcp_key_variable,
    }
    yield terraform
    terraform.destroy()


def read(target, path):
    return target.cluster.root(target.node, "GET", path).data


def assert_root_rotation_is_scheduled(target, postgresql):
    assert {path: read(target, path)["rotation_period"] for path in ROTATED_DAILY} == dict.fromkeys(
        ROTATED_DAILY, 86400
    )
    suspended = {"rotation_schedule": "0 3 1 1 *", "rotation_window": 7200, "disable_automated_rotation": True}
    assert suspended.items() <= read(target, "database/config/skipping").items()
    target.cluster.wait(lambda: not has_initial_password(postgresql, "rotated"), "the root password is rotated")


def test_enterprise_only_settings_are_applied_through_terraform(terraform, strongroom_target, postgresql_variable):
    terraform.apply()

    assert has_initial_password(postgresql_variable, "app")
    assert has_initial_password(postgresql_variable, "report")
    terraform.assert_plan_is_empty()
    assert_root_rotation_is_scheduled(strongroom_target, postgresql_variable)


@pytest.mark.slow
def test_settings_that_the_provider_skipped_for_an_earlier_release_are_applied_after_the_upgrade(
    terraform, strongroom_target, postgresql_variable
):
    terraform.variables["version_override"] = "1.21.0+strongroom"
    terraform.apply()
    assert not has_initial_password(postgresql_variable, "app")
    assert read(strongroom_target, "gcp/config")["rotation_period"] == 0
    password = read(strongroom_target, "database/static-creds/app")["password"]

    terraform.variables["version_override"] = None
    terraform.apply()

    terraform.assert_plan_is_empty()
    assert read(strongroom_target, "database/static-creds/app")["password"] == password
    assert_root_rotation_is_scheduled(strongroom_target, postgresql_variable)


@pytest.mark.slow
def test_ldap_static_role_schedule_works_with_the_documented_vault_version_override(terraform, strongroom_target):
    terraform.variables["version_override"] = "2.0.0+ent"
    terraform.apply()

    schedule = {"rotation_schedule": "0 3 * * SAT", "rotation_window": 7200}
    assert schedule.items() <= read(strongroom_target, "directory/static-role/app").items()
    terraform.assert_plan_is_empty()
