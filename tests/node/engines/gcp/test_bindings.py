"""Bindings, resource names, and edits of IAM policies."""

import base64
import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.cloud import CloudRequest
from support.fakes.gcp.discovery import match_call
from vectors.make_gcp_resource_types import HOSTS_TABLE, TABLE, build_hosts_table, build_table

from strongroom_node.engines.gcp import policies
from strongroom_node.engines.gcp.bindings import parse_bindings
from strongroom_node.engines.gcp.policies import IAMPolicy
from strongroom_node.engines.gcp.resources import list_resource_types, parse_resource
from strongroom_node.sdk.cloud.rest import build_url
from strongroom_node.sdk.errors import BadRequest

HCL = 'resource "buckets/a" {\r\n  roles = ["roles/b", "roles/a",]\r\n}\r\nresource "buckets/a" { roles = ["roles/a"] }'
ROLES = {"roles": ["roles/a", "roles/b"]}


@pytest.mark.parametrize(
    "text",
    [
        "\ufeff" + HCL,
        base64.encodebytes(HCL.encode()).decode(),
        json.dumps({"resource": {"buckets/a": ROLES}}),
        json.dumps({"resource": [{"buckets/a": [ROLES]}]}),
    ],
    ids=["hcl", "base64", "json", "json-lists"],
)
def test_hcl_base64_and_json_bindings_are_equivalent(text):
    assert parse_bindings(text) == {"buckets/a": ("roles/a", "roles/b")}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('resource "buckets/a" {', "unable to parse bindings: At 1:"),
        ('path "a" {}', "top-level items"),
        ('resource { roles = ["roles/a"] }', "exactly one name"),
        ('resource "buckets/a" { role = "roles/a" }', 'only "roles"'),
        ('resource "buckets/a" { roles = ["viewer"] }', "At 1:33: invalid role"),
        ('resource "projects/p/pets/a" {}', "unsupported resource type: projects/pets"),
        ('resource "https://example.test/v1/projects/p" {}', "of googleapis.com"),
        ('resource "projects/%2e%2e" {}', "of googleapis.com"),
        ('resource "projects/p/locations/l/instances/i" {}', "use //SERVICE.googleapis.com/NAME"),
        pytest.param("".join(f'resource "buckets/{n}" {{}}\n' for n in range(101)), "at most 100", id="too-many"),
    ],
)
def test_invalid_bindings_are_rejected_with_their_reason(text, message):
    with pytest.raises(BadRequest, match=message):
        parse_bindings(text)


@pytest.mark.parametrize(
    ("url", "names"),
    [
        (
            "storage.googleapis.com/storage/v1/b/a",
            ["buckets/a", "//storage.googleapis.com/projects/_/buckets/a", "https://www.googleapis.com/storage/v1/b/a"],
        ),
        ("storage.googleapis.com/storage/v1/b/a/o/x%2Fy%3F", ["buckets/a/objects/x%2Fy?"]),
        (
            "compute.googleapis.com/compute/v1/projects/p/global/snapshots/s",
            [
                "//compute.googleapis.com/projects/p/snapshots/s",
                "http://www.googleapis.com/compute/beta/projects/p/global/snapshots/s",
            ],
        ),
        (
            "pubsub.googleapis.com/v1/projects/p/topics/t",
            ["projects/p/topics/t", "https://pubsub.googleapis.com/v1/projects/p/topics/t"],
        ),
        (
            "secretmanager.europe-west1.rep.googleapis.com/v1/projects/p/locations/europe-west1/secrets/db",
            [
                "//secretmanager.googleapis.com/projects/p/locations/europe-west1/secrets/db",
                "https://secretmanager.us-east1.rep.googleapis.com/v1/projects/p/locations/europe-west1/secrets/db",
            ],
        ),
        (
            "secretmanager.googleapis.com/v1/projects/p/locations/unlisted/secrets/db",
            ["projects/p/locations/unlisted/secrets/db"],
        ),
        (
            "us-east1-aiplatform.googleapis.com/v1/projects/p/locations/us-east1/models/m",
            ["https://us-east1-aiplatform.googleapis.com/v1/projects/p/locations/us-east1/models/m"],
        ),
        ("cloudresourcemanager.googleapis.com/v3/folders/1", ["//cloudresourcemanager.googleapis.com/folders/1"]),
        (
            "cloudkms.googleapis.com/v1/projects/p/locations/global/keyRings/r",
            ["projects/p/locations/global/keyRings/r"],
        ),
    ],
)
def test_every_form_of_a_resource_name_parses_to_the_same_resource(url, names):
    for name in names:
        resource = parse_resource(name)
        assert resource.url == f"https://{url}"
        assert parse_resource(resource.canonical_name) == resource


class DiscoveryValidator:
    """Replaces the client, and validates each call against its discovery document."""

    def __init__(self):
        self.methods = []

    async def call(self, method, url, *, query=None, **options):
        host, _, path = build_url(url, query).removeprefix("https://").partition("/")
        body = b"" if options.get("json") is None else json.dumps(options["json"]).encode()
        call = match_call(CloudRequest(method, host, f"/{path}", {"content-type": "application/json"}, body))
        self.methods.append(call.method["id"].rpartition(".")[2])
        return {"etag": "AA=="}


@pytest.mark.integration
async def test_the_calls_for_every_resource_type_match_its_discovery_document():
    for kind in list_resource_types():
        name = kind.pattern.replace("locations/global/firewallPolicies/*", "locations/global/firewallPolicies/1")
        name = re.sub(r"(locations|regions)/\*", r"\1/europe-west1", name)
        resource = parse_resource(f"//{kind.service}.googleapis.com/{name.replace('*', 'abc')}")
        policy = await policies.fetch_policy(validator := DiscoveryValidator(), resource)
        await policies.write_policy(validator, resource, policy.add_roles("serviceAccount:a@b", ["roles/a"]))
        assert resource.type == kind
        assert validator.methods in (["getIamPolicy", "setIamPolicy"], ["get", "patch"])


@pytest.mark.slow
def test_generated_table_of_resource_types_is_up_to_date():
    assert TABLE.read_text() == build_table()
    assert HOSTS_TABLE.read_text() == build_hosts_table()


_ROLES = st.sampled_from(["roles/a", "roles/b", "roles/c"])
_BINDINGS = st.fixed_dictionaries(
    {"role": _ROLES, "members": st.lists(st.sampled_from(["ours", "x", "y"]), min_size=1, unique=True)},
    optional={"condition": st.just({"expression": "true"})},
)


@given(st.lists(_BINDINGS), st.sets(_ROLES))
def test_removing_the_added_roles_restores_the_policy(bindings, roles):
    policy = IAMPolicy({"bindings": bindings, "etag": "AA==", "auditConfigs": [{"service": "allServices"}]})
    missing = roles - policy.list_roles({"ours"})
    granted = policy.add_roles("ours", missing)
    assert granted.list_roles({"ours"}) == policy.list_roles({"ours"}) | roles
    assert granted.remove_roles({"ours"}, missing) == policy
