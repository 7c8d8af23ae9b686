"""The keys, variables and credentials of each provider."""

import math
from urllib.parse import urlsplit

import pytest
from structlog.testing import capture_logs
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT
from support.fakes.cloud import CloudResponse

from strongroom_node.ha.join.targets import JoinTarget

pytestmark = pytest.mark.integration
on_aws = pytest.mark.parametrize("provider", ["aws"])
on_azure = pytest.mark.parametrize("provider", ["azure"])
on_gce = pytest.mark.parametrize("provider", ["gce"])


async def find_hosts(text):
    return [urlsplit(url).hostname for url in await JoinTarget(discovery=text).resolve_addresses()]


@on_aws
async def test_aws_addr_type_selects_the_address(group):
    ipv6 = "<ipv6AddressesSet><item><ipv6Address>::1</ipv6Address></item></ipv6AddressesSet>"
    xml = f"<ipAddress>127.0.1.1</ipAddress><networkInterfaceSet><item>{ipv6}</item></networkInterfaceSet>"
    group.cloud.add_instance("i-1", "127.0.0.1", {"cluster": "secrets"}, extra_xml=xml)
    group.add(2)
    for kind, hosts in {"public_v4": ["127.0.1.1"], "public_v6": ["::1"], "other": ["127.0.0.1", "127.0.0.2"]}.items():
        assert await find_hosts(f"{group.auto_join} addr_type={kind}") == hosts


@on_aws
async def test_aws_keys_region_and_endpoint_replace_those_of_the_machine(group):
    group.add(1)
    keys = "access_key_id=AKIAOWN secret_access_key=hunter2 session_token=own-token"
    await find_hosts(f"{group.auto_join} {keys} region=us-east-2 endpoint=vpce.amazonaws.com")
    (request,) = group.cloud.requests
    assert (request.host, request.headers["x-amz-security-token"]) == ("vpce.amazonaws.com", "own-token")
    assert all(part in request.headers["authorization"] for part in ("=AKIAOWN/", "/us-east-2/ec2/"))
    await find_hosts(group.auto_join)
    request = group.cloud.requests[-1]
    assert (request.host, request.headers["x-amz-security-token"]) == ("ec2.eu-west-1.amazonaws.com", "role-token")


@on_aws
async def test_aws_disabled_metadata_service_is_not_queried(group, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with pytest.raises(OSError, match="region is not set, and AWS_EC2_METADATA_DISABLED"):
        await find_hosts(group.auto_join)
    assert not group.cloud.requests


@on_aws
async def test_aws_invalid_region_from_the_metadata_service_is_rejected(group):
    group.cloud.inject("instance-identity", response=CloudResponse(200, {"region": "s3"}))
    with pytest.raises(OSError, match="names no region"):
        await find_hosts(group.auto_join)


def respond_as_ecs(request):
    """Serve the clusters 1 and 2, one per page. Each has 120 tasks, tagged with their numbers."""
    parameters = request.json
    action = request.headers["x-amz-target"].removeprefix("AmazonEC2ContainerServiceV20141113.")
    if action == "ListClusters":
        return CloudResponse(200, {"clusterArns": ["2"]} if parameters else {"clusterArns": ["1"], "nextToken": "x"})
    if action == "ListTasks":
        arns = [str(number) for number in range(120) if parameters.get("family", "secrets") == "secrets"]
        page = {"taskArns": arns[100:]} if "nextToken" in parameters else {"taskArns": arns[:100], "nextToken": "x"}
        return CloudResponse(200, page)
    assert (action, parameters["include"], 0 < len(parameters["tasks"]) <= 100) == ("DescribeTasks", ["TAGS"], True)
    details = [
        {"name": "subnetId", "value": "s"},
        {"name": "privateIPv4Address", "value": f"127.0.0.{parameters['cluster']}"},
    ]
    task = {"desiredStatus": "RUNNING", "attachments": [{"details": details}]}
    tasks = [task | {"taskArn": arn, "tags": [{"key": "task", "value": arn}]} for arn in parameters["tasks"]]
    return CloudResponse(200, {"tasks": tasks, "failures": []})


@on_aws
async def test_ecs_tasks_are_found_in_the_region_of_this_task(group, monkeypatch):
    monkeypatch.setenv("ECS_CONTAINER_METADATA_URI_V4", f"{group.cloud.url}/ecs")
    group.cloud.inject("POST ecs.us-west-2", response=respond_as_ecs, times=math.inf)
    query = "provider=aws service=ecs tag_key=task"
    assert await find_hosts(f"{query} tag_value=119") == ["127.0.0.1", "127.0.0.2"]
    assert await find_hosts(f"{query} tag_value=119 ecs_cluster=2 ecs_family=secrets") == ["127.0.0.2"]
    for options in ("tag_value=120", "tag_value=119 ecs_family=other"):
        with pytest.raises(OSError, match="0 machines match"):
            await find_hosts(f"{query} {options}")


@on_azure
async def test_azure_tag_selects_network_interfaces(group, monkeypatch):
    arm = group.cloud.arm
    for number, tags in enumerate([{"cluster": "secrets"}, {"cluster": "secrets-2"}, None], 1):
        properties = {"ipConfigurations": [{"properties": {"privateIPAddress": f"127.0.{n}.{number}"}} for n in (0, 1)]}
        arm.add_resource(
            arm.build_id("a", "Microsoft.Network/networkInterfaces", number), tags=tags, properties=properties
        )
    with pytest.raises(OSError, match="set subscription_id or ARM_SUBSCRIPTION_ID"):
        await find_hosts("provider=azure tag_name=a tag_value=b")
    monkeypatch.setenv("ARM_SUBSCRIPTION_ID", SUBSCRIPTION)
    assert await find_hosts("provider=azure tag_name=cluster tag_value=secrets") == ["127.0.0.1", "127.0.1.1"]


@on_azure
async def test_azure_keys_override_the_arm_variables(group, monkeypatch):
    group.add(1)
    application = group.cloud.add_application()
    group.cloud.arm.assign(application, "Node")
    keys = f"tenant_id={TENANT} client_id={application.client_id} secret_access_key='{application.client_secret}'"
    assert await find_hosts(f"{group.auto_join} {keys}")
    monkeypatch.setenv("ARM_TENANT_ID", TENANT)
    monkeypatch.setenv("ARM_CLIENT_ID", application.client_id)
    monkeypatch.setenv("ARM_CLIENT_SECRET", application.client_secret)
    assert await find_hosts(group.auto_join)
    with pytest.raises(OSError, match="Invalid client secret") as error:
        await find_hosts(f"{group.auto_join} secret_access_key=hunter2")
    assert "hunter2" not in str(error.value)
    assert not group.cloud.find_requests("/metadata/")


@on_azure
async def test_azure_incomplete_credentials_fall_back_to_the_machine_with_a_warning(group):
    group.add(1)
    with capture_logs() as logs:
        assert await find_hosts(f"{group.auto_join} client_id=other secret_access_key=hunter2")
    assert ("apply only together" in str(logs), "hunter2" in str(logs)) == (True, False)


@on_gce
async def test_gce_tag_label_zone_and_project_select_instances(group):
    group.add(1, labels={"env": "prod"})
    group.add(2, labels={"env": "prod-2"}, zone="us-west1-a")
    group.add(3, labels={"env": "prod"}, is_listed=False)
    group.add(4, project="other-project")
    for options, numbers in {
        "label_key=env label_value=prod": (1, 3),
        "label_key=env label_value=prod tag_value=secrets": (1,),
        "tag_value=secrets zone_pattern=us-west1-[[:alpha:]]{1}|us-east1": (2,),
        "tag_value=secrets project_name=other-project": (4,),
    }.items():
        assert await find_hosts(f"provider=gce {options}") == [f"127.0.0.{number}" for number in numbers]


@on_gce
async def test_gce_credentials_file_replaces_the_machines_identity(group, tmp_path):
    group.add(1)
    (tmp_path / "key.json").write_text("\ufeff" + group.cloud.iam.add_key(group.account).file)
    assert await find_hosts(f"{group.auto_join} credentials_file={tmp_path}/key.json")
    with pytest.raises(OSError, match="cannot read credentials_file: No such file"):
        await find_hosts(f"{group.auto_join} credentials_file={tmp_path}/absent")
    assert not group.cloud.find_requests("service-accounts")
