"""The recovery instructions fit a generated cluster, whose `VAULT_ADDR` is its load balancer."""

import re

import pytest
from support.harness.manual import PROJECT

from strongroom_node.problems.declared.nodes import NODE_SEALED


def test_remedy_for_a_sealed_node_names_its_address():
    assert "operator unseal -address=" in NODE_SEALED.remedy


@pytest.mark.parametrize("page", ["docs/operations/recover.md", "deploy/runbooks/StrongroomNodeSealed.md"])
def test_unseal_command_names_the_node(page):
    flags = re.findall(r"strongroom operator unseal( -\w+)?", (PROJECT / page).read_text())
    assert set(flags) == {" -address"}


@pytest.mark.parametrize("page", ["docs/operations/seal-migration.md", "deploy/runbooks/StrongroomSealAway.md"])
def test_seal_change_starts_in_the_generated_directory(page):
    assert "cluster/seal.hcl" in (PROJECT / page).read_text().partition("change-seal -init")[0]
