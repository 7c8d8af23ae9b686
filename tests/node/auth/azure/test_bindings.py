"""Resource IDs are compared by whole segments, ignoring case."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.auth.azure.bindings import (
    SCALE_SETS,
    VIRTUAL_MACHINES,
    ClaimedResource,
    is_same_name,
    select_confirmed_fields,
)
from strongroom_node.auth.azure.tenant import IdentityClaims

NAMES = st.text("aA2_", min_size=1, max_size=2)
MACHINES = st.tuples(NAMES, NAMES, NAMES).map(lambda names: ClaimedResource(*names))


@given(MACHINES, MACHINES, MACHINES)
def test_vm_is_verified_only_if_one_claim_matches_its_full_resource_id(named, first, second):
    first_id, second_id = (machine.build_id(VIRTUAL_MACHINES, machine.vm_name) for machine in (first, second))
    confirmed = select_confirmed_fields(
        named, IdentityClaims(oid="a", xms_mirid=first_id.lower(), xms_az_rid=second_id)
    )
    assert (confirmed == named) is (str(named).lower() in {str(first).lower(), str(second).lower()})


def test_case_insensitive_comparison_does_not_use_unicode_folding():
    assert is_same_name("Über", "üBER")
    assert not is_same_name("\N{KELVIN SIGN}ey", "key")
    assert not is_same_name("maße", "masse")


@pytest.mark.parametrize(
    ("resource_type", "vmss_name"), [(SCALE_SETS, "web"), ("Microsoft.ManagedIdentity/userAssignedIdentities", "")]
)
def test_scale_set_is_not_confirmed_by_another_type_of_resource_with_its_name(resource_type, vmss_name):
    claimed = ClaimedResource("s", "g", vmss_name="web")
    claims = IdentityClaims(oid="a", xms_mirid=claimed.build_id(resource_type, "web"))
    assert select_confirmed_fields(claimed, claims).vmss_name == vmss_name
