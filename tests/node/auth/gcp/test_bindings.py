"""The bindings of a role, with the nearest values that they must reject."""

import pytest

from strongroom_node.auth.gcp import bindings
from strongroom_node.auth.gcp.records import Role
from strongroom_node.auth.gcp.tokens import InstanceClaims
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize("labels", [{"env": "prod"}, {"team": "red"}, {"env": "prod", "team": "reds"}])
def test_instance_must_have_every_bound_label(labels):
    role = Role(role_id="r", type="gce", bound_labels={"env": "prod", "team": "red"})
    claims = InstanceClaims(project_id="p", zone="z", instance_id="1", instance_name="web")
    bindings.check_instance(role, claims, bindings.Instance("1", "RUNNING", role.bound_labels))
    with pytest.raises(BadRequest, match="missing bound label"):
        bindings.check_instance(role, claims, bindings.Instance("1", "RUNNING", labels))


def test_bound_region_does_not_match_a_longer_name():
    role = Role(role_id="r", type="gce", bound_regions=("europe-west1",))
    bindings.check_location(role, "europe-west1-b")
    with pytest.raises(BadRequest, match="not in bound regions"):
        bindings.check_location(role, "europe-west10-b")


def test_bound_region_does_not_widen_bound_zones():
    role = Role(role_id="r", type="gce", bound_zones=("europe-west1-b",), bound_regions=("europe-west1",))
    with pytest.raises(BadRequest, match="not in bound zones"):
        bindings.check_location(role, "europe-west1-c")
