"""The `aws` provider of `auto_join`: EC2 instances and their Auto Scaling group, or ECS tasks."""

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.ha.join.clouds.machines import Machine, MachineListing, ScalingGroup
from strongroom_node.ha.join.clouds.queries import AWSQuery
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.aws.client import (
    AWS,
    DEFAULT_RETRIES,
    PAGES_MAX,
    AWSErrorResponse,
    check_endpoint,
    resolve_endpoint,
)
from strongroom_node.sdk.cloud.aws.host import HostKeys
from strongroom_node.sdk.cloud.aws.host_region import fetch_host_region
from strongroom_node.sdk.errors import UpstreamFailed

PAGE_SIZE: Final = 50
"""The description of an instance or task has up to about 10 kB, and a response may have 1 MiB."""

_STATES_WITH_DISK: Final = ("pending", "running", "shutting-down", "stopping", "stopped")
_PUBLIC_ADDRESS_PATHS: Final = {
    "public_v4": "{*}ipAddress",
    "public_v6": "{*}networkInterfaceSet/{*}item/{*}ipv6AddressesSet/{*}item/{*}ipv6Address",
}
_ECS_TARGET: Final = "AmazonEC2ContainerServiceV20141113"


class _RegionalClient:
    """Calls AWS with a query's region and keys, or else with those of this machine."""

    def __init__(self, query: AWSQuery) -> None:
        self._query = query
        self._region = query.region
        self._host_keys: HostKeys | None = None

    async def call(self, service: str, action: str, parameters: Mapping[str, str]) -> ET.Element:
        """Call a Query API."""
        async with self._authenticate() as aws:
            return await aws.call(service, self._build_url(service), self._region, action, **parameters)

    async def call_ecs(self, action: str, parameters: Mapping[str, object]) -> dict[str, Any]:
        """Call the JSON API of ECS."""
        client = web.WebClient(is_pooled=False)
        async with self._authenticate() as aws:
            url = self._build_url("ecs")
            return await aws.call_json("ecs", url, self._region, action, parameters, client=client, target=_ECS_TARGET)

    def _build_url(self, service: str) -> str:
        endpoint = "" if service == "autoscaling" else self._query.endpoint  # a VPC endpoint serves one service
        check_endpoint("endpoint", endpoint)
        return endpoint or resolve_endpoint(service, self._region)[0]

    @asynccontextmanager
    async def _authenticate(self) -> AsyncIterator[AWS]:
        query = self._query
        try:
            self._region = self._region or await fetch_host_region()
        except UpstreamFailed as error:
            raise UpstreamFailed(f"region is not set, and {error}") from error
        self._host_keys = self._host_keys or HostKeys(self._region)
        if query.has_keys:
            keys = AWSKeys(query.access_key_id, query.secret_access_key, query.session_token)
        else:
            keys = await self._host_keys.get()
        try:
            yield AWS(keys, time.time, max_retries=DEFAULT_RETRIES)
        except AWSErrorResponse:
            self._host_keys.invalidate()  # the machine may get another role
            raise


class EC2Provider:
    """Lists the instances that have a tag."""

    listing_permissions = "ec2:DescribeInstances"
    group_permissions = "autoscaling:DescribeAutoScalingGroups"

    def __init__(self, query: AWSQuery) -> None:
        self._query = query
        self._client = _RegionalClient(query)

    async def list_machines(self) -> MachineListing:
        """Return the instances that are not terminated. A page may be empty without being the last."""
        parameters = {
            "MaxResults": str(PAGE_SIZE),
            "Filter.1.Name": f"tag:{self._query.tag_key}",
            "Filter.1.Value.1": self._query.tag_value,
            "Filter.2.Name": "instance-state-name",
            **{f"Filter.2.Value.{number}": state for number, state in enumerate(_STATES_WITH_DISK, 1)},
        }
        machines: list[Machine] = []
        for _ in range(PAGES_MAX):
            page = await self._client.call("ec2", "DescribeInstances", parameters)
            machines += map(self._parse_instance, page.iterfind("{*}reservationSet/{*}item/{*}instancesSet/{*}item"))
            parameters["NextToken"] = page.findtext("{*}nextToken", "")
            if not parameters["NextToken"]:
                return MachineListing(machines)
        raise UpstreamFailed(f"AWS returned more than {PAGES_MAX} pages")

    def _parse_instance(self, instance: ET.Element) -> Machine:
        path = _PUBLIC_ADDRESS_PATHS.get(self._query.addr_type, "{*}privateIpAddress")
        addresses = tuple(element.text for element in instance.iterfind(path) if element.text)
        is_running = instance.findtext("{*}instanceState/{*}name") == "running"
        tags = {tag.findtext("{*}key"): tag.findtext("{*}value", "") for tag in instance.iterfind("{*}tagSet/{*}item")}
        group_name = tags.get("aws:autoscaling:groupName", "")
        return Machine(instance.findtext("{*}instanceId", ""), addresses if is_running else (), group_name)

    async def fetch_group(self, machine: Machine) -> ScalingGroup | None:
        """Return the Auto Scaling group that an instance's tag names."""
        if not machine.group_name:
            return None
        parameters = {"AutoScalingGroupNames.member.1": machine.group_name}
        response = await self._client.call("autoscaling", "DescribeAutoScalingGroups", parameters)
        group = response.find("*/{*}AutoScalingGroups/{*}member")
        if group is None:
            return None
        desired_size = msgspec.convert(group.findtext("{*}DesiredCapacity"), int, strict=False)
        instance_ids = (element.text or "" for element in group.iterfind("{*}Instances/{*}member/{*}InstanceId"))
        return ScalingGroup(machine.group_name, desired_size, frozenset(instance_ids))


class _Attachment(msgspec.Struct):
    details: list[dict[str, str]] = []


class _Task(msgspec.Struct, rename="camel"):
    task_arn: str
    desired_status: str = ""
    tags: list[dict[str, str]] = []
    attachments: list[_Attachment] = []

    @property
    def addresses(self) -> tuple[str, ...]:
        details = (detail for attachment in self.attachments for detail in attachment.details)
        values = (detail.get("value") for detail in details if detail.get("name") == "privateIPv4Address")
        return tuple(filter(None, values)) if self.desired_status == "RUNNING" else ()


class ECSProvider:
    """Lists the tasks that have a tag."""

    listing_permissions = "ecs:ListClusters, ecs:ListTasks and ecs:DescribeTasks"
    group_permissions = ""

    def __init__(self, query: AWSQuery) -> None:
        self._query = query
        self._client = _RegionalClient(query)

    async def list_machines(self) -> MachineListing:
        """Return the running tasks of the query's cluster, or of all clusters."""
        query = self._query
        clusters = [query.ecs_cluster] if query.ecs_cluster else await self._list_arns("ListClusters", "clusterArns")
        machines = [
            Machine(task.task_arn, task.addresses)
            for cluster in clusters
            for task in await self._list_tasks(cluster)
            if any((tag.get("key"), tag.get("value", "")) == (query.tag_key, query.tag_value) for tag in task.tags)
        ]
        return MachineListing(machines)

    async def _list_tasks(self, cluster: str) -> list[_Task]:
        family = {"family": self._query.ecs_family} if self._query.ecs_family else {}
        arns = await self._list_arns("ListTasks", "taskArns", cluster=cluster, desiredStatus="RUNNING", **family)
        tasks: list[_Task] = []
        for start in range(0, len(arns), PAGE_SIZE):
            parameters = {"cluster": cluster, "include": ["TAGS"], "tasks": arns[start : start + PAGE_SIZE]}
            response = await self._client.call_ecs("DescribeTasks", parameters)
            tasks += msgspec.convert(response.get("tasks", []), list[_Task])
        return tasks

    async def _list_arns(self, action: str, field: str, **parameters: str) -> list[str]:
        arns: list[str] = []
        for _ in range(PAGES_MAX):
            page = await self._client.call_ecs(action, parameters)
            arns += msgspec.convert(page.get(field, []), list[str])
            if not page.get("nextToken"):
                return arns
            parameters["nextToken"] = page["nextToken"]
        raise UpstreamFailed(f"AWS returned more than {PAGES_MAX} pages")

    async def fetch_group(self, machine: Machine) -> ScalingGroup | None:  # noqa: ARG002 -- the protocol's signature
        """Return None: a volume can outlive its task, so no list of tasks proves that there is no cluster."""
        return None
