"""A restore repairs a mistaken `terraform destroy`, although it revives no token."""

import pytest
from support.harness.clusters.teams import APPROLES, FIRST_TEAM, SECOND_TEAM, running_company

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]

SNAPSHOT = "sys/storage/raft/snapshot"


def test_restore_repairs_a_destroy_of_the_teams_module(tmp_path, offline_environment):
    with running_company(tmp_path, offline_environment) as company:
        company.apply(FIRST_TEAM + SECOND_TEAM)
        role = f"auth/apps/role/{APPROLES[0]}"
        credentials = company.read(f"{role}/role-id") | {
            "secret_id": company.write(f"{role}/secret-id").data["secret_id"]
        }
        token = company.log_in("apps/login", **credentials)
        state_file = company.terraform.directory / "terraform.tfstate"
        state = state_file.read_bytes()
        archive = company.cluster.root(company.node, "GET", SNAPSHOT).raw
        company.terraform.run("destroy", "-auto-approve")
        company.cluster.root(company.node, "PUT", SNAPSHOT, archive)
        state_file.write_bytes(state)
        assert company.apply(FIRST_TEAM + SECOND_TEAM) == []
        assert not company.is_allowed(token, "GET", "auth/token/lookup-self")
        assert company.log_in("apps/login", **credentials)
