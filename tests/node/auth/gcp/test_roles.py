"""The configuration and the roles of a gcp mount."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.auth.gcp import ENGINE
from strongroom_node.sdk.errors import BadRequest

IAM = {"type": "iam", "bound_service_accounts": "a@p.iam.gserviceaccount.com"}
GCE = {"type": "gce", "bound_projects": "p"}


@pytest.fixture
async def mount():
    store = await open_memory(clock := FakeClock())
    yield Mounted(store, ENGINE, build_mount("gcp", is_auth=True), clock)
    await store.close()


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("role/a", {}, "role type cannot be empty"),
        ("role/a", {"type": "vm"}, "role type 'vm' is invalid"),
        ("role/a", {"type": "iam"}, "must have at least one service account"),
        ("role/a", IAM | {"bound_service_accounts": "*,a"}, "wildcard"),
        ("role/a", IAM | {"max_jwt_exp": "61m"}, "more than 60 minutes"),
        ("role/a", IAM | {"bound_zone": "z"}, "invalid args found for role of type iam: bound_zones"),
        ("role/a", GCE | {"allow_gce_inference": False}, "type gce: allow_gce_inference"),
        ("role/a", GCE | {"bound_instance_groups": "g"}, "region or zone information"),
        ("role/a", GCE | {"bound_labels": "tier"}, "invalid labels"),
        ("role/a", GCE | {"project_id": "q"}, "cannot specify both"),
        ("role/a", {"type": "gce", "bound_zones": "us-east1-b"}, "set bound_projects"),
        ("role/a", IAM | {"bound_service_accounts": "*"}, "set bound_projects"),
        ("role/a", GCE | {"bound_zones": "us-east1-b,us-east10-b", "bound_region": "us-east1"}, 'admit "us-east10-b"'),
        ("role/a/labels", {"add": "a:b"}, "not found"),
        ("role/a/service-accounts", {}, "at least one value"),
        ("config", {"iam_alias": "email"}, "invalid iam_alias"),
        ("config", {"gce_metadata": "region"}, "unavailable field"),
        ("config", {"custom_endpoint": "kms=https://kms.test"}, "invalid custom endpoint type"),
        ("config", {"custom_endpoint": "iam=iam.test"}, "must be a URL"),
        ("config", {"credentials": "text"}, "JSON key file"),
        ("config", {"identity_token_audience": "a"}, "identity_token_audience"),
        ("config", {"rotation_period": "1h"}, "requires credentials"),
        ("config", {"rotation_period": "1m"}, "600 seconds or more"),
        ("config", {"rotation_schedule": "soon"}, "five fields"),
        ("config", {"rotation_window": "1h"}, "requires rotation_schedule"),
        ("config/rotate-root", {}, "does not have credentials"),
    ],
)
async def test_invalid_role_or_config_is_rejected_with_its_reason(mount, path, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", path, fields)


async def test_service_accounts_and_labels_can_be_added_to_and_removed_from_a_role(mount):
    await mount.request("update", "role/iam", {"type": "iam", "service_accounts": "b,a", "project_id": "p"})
    await mount.request("update", "role/iam/service-accounts", {"add": "c", "remove": "a"})
    role = await mount.body("read", "role/iam")
    assert (role["bound_service_accounts"], role["bound_projects"], role["max_jwt_exp"]) == (["b", "c"], ["p"], 900)
    await mount.request("update", "role/gce", GCE | {"bound_labels": "a:1,b:2"})
    await mount.request("update", "role/gce/labels", {"add": "c:", "remove": "a"})
    assert (await mount.body("read", "role/gce"))["bound_labels"] == {"b": "2", "c": ""}
    for path, fields, message in (
        ("role/iam/service-accounts", {"remove": "b,c"}, "at least one service account"),
        ("role/iam/labels", {"add": "a:b"}, "expected role type: 'gce'"),
        ("role/iam", {"type": "gce"}, "cannot be changed"),
    ):
        with pytest.raises(BadRequest, match=message):
            await mount.request("update", path, fields)
    assert (await mount.body("list", "roles"))["keys"] == ["gce", "iam"]


@pytest.mark.parametrize(
    "fields",
    [
        IAM,
        IAM | {"bound_service_accounts": "*", "bound_projects": "p"},
        GCE | {"bound_zones": "us-east1-b"},
        GCE | {"bound_zones": "projects/p/zones/us-east1-b", "bound_regions": "projects/p/regions/us-east1,us-west1"},
    ],
)
async def test_role_whose_restrictions_all_hold_is_accepted(mount, fields):
    assert await mount.request("update", "role/a", fields) is None


async def test_last_specific_account_cannot_be_replaced_with_the_wildcard(mount):
    await mount.request("update", "role/a", IAM)
    with pytest.raises(BadRequest, match="set bound_projects"):
        await mount.request("update", "role/a/service-accounts", {"add": "*", "remove": IAM["bound_service_accounts"]})


async def test_endpoints_are_merged_and_an_empty_one_is_removed(mount):
    endpoints = {"iam": "https://iam-vpc.p.googleapis.com", "crm": "https://private.googleapis.com:443/"}
    await mount.request("update", "config", {"custom_endpoint": endpoints})
    await mount.request("update", "config", {"custom_endpoint": {"iam": ""}})
    assert (await mount.body("read", "config"))["custom_endpoint"] == {"crm": endpoints["crm"]}


@pytest.mark.parametrize("service", ["iam", "crm", "compute"])
@pytest.mark.parametrize(
    "url",
    [
        "https://proxy.test",
        "http://iam.googleapis.com",
        "https://iam.googleapis.com.test",
        "https://notgoogleapis.com",
        "https://proxy.test/.googleapis.com",
        "https://storage.googleapis.com/bucket",
    ],
)
async def test_node_identity_is_rejected_with_a_custom_endpoint_outside_google(mount, service, url):
    with pytest.raises(BadRequest, match="node's own identity"):
        await mount.request("update", "config", {"custom_endpoint": {service: url}})
    await mount.request("update", "config", {"custom_endpoint": {"api": url}})  # its calls carry no token
