"""Single sign-on, SCIM and offboarding work together, with Okta's and Entra ID's requests and claims."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.clusters.cluster import Node
from support.harness.edge import edge
from support.suites.company import SETUPS, Company, running_issuer


@pytest.mark.parametrize("setup", SETUPS, ids="-".join)
async def test_company_enables_scim_and_offboards_a_person(node, tmp_path, setup):
    clock = SimpleNamespace(now=node.now, advance=lambda seconds: setattr(node, "time", node.time + seconds))
    async with edge(node.core) as server:
        with running_issuer() as issuer:
            company = Company(Node("node", tmp_path, server.listener.port, 0), "root", issuer, clock, setup)
            for step in (company.use_single_sign_on, company.enable_scim, company.change_people, company.offboard_ann):
                await asyncio.to_thread(step)
