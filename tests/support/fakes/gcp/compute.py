"""Compute Engine instances and instance groups."""

import secrets
from dataclasses import dataclass, field

from support.fakes.gcp.discovery import PROJECT, build_error, handles

API = "https://www.googleapis.com/compute/v1"


@dataclass
class Instance:
    name: str
    email: str
    zone: str = "us-east1-b"
    project: str = PROJECT
    labels: dict[str, str] = field(default_factory=dict)
    status: str = "RUNNING"
    id: str = field(default_factory=lambda: str(secrets.randbits(63)))

    @property
    def link(self):
        return f"{API}/projects/{self.project}/zones/{self.zone}/instances/{self.name}"

    @property
    def claims(self):
        return {
            "instance_creation_timestamp": 1_600_000_000,
            "instance_id": self.id,
            "instance_name": self.name,
            "project_id": self.project,
            "project_number": 123456789012,
            "zone": self.zone,
        }


class FakeCompute:
    def __init__(self, cloud):
        self._cloud = cloud
        self.instances: dict[tuple[str, str, str], Instance] = {}
        self.groups: dict[tuple[str, str, str], list[Instance]] = {}
        """The members of each group, by project, zone or region, and name."""

    def add_instance(self, name, account, **fields):
        instance = Instance(name, account.email, **fields)
        self.instances[instance.project, instance.zone, name] = instance
        return instance

    @handles("compute.instances.get")
    def get_instance(self, call):
        call.require("compute.instances.get")
        if (instance := self.instances.get(call.ids)) is None:
            raise build_error(404, f"The resource '{call.request.path}' was not found")
        fields = {"id": instance.id, "name": instance.name, "status": instance.status, "selfLink": instance.link}
        fields |= {"zone": instance.link.partition("/instances/")[0], "serviceAccounts": [{"email": instance.email}]}
        return fields | ({"labels": instance.labels} if instance.labels else {})

    @handles("compute.instanceGroups.listInstances", "compute.regionInstanceGroups.listInstances")
    def list_instances(self, call):
        call.require("compute.instanceGroups.list")
        if (members := self.groups.get(call.ids)) is None:
            raise build_error(404, f"The resource '{call.request.path}' was not found")
        start = int(call.request.query.get("pageToken", 0))
        end = start + self._cloud.page_size
        page = {"items": [{"instance": member.link, "status": member.status} for member in members[start:end]]}
        return (page if members else {}) | ({"nextPageToken": str(end)} if end < len(members) else {})
