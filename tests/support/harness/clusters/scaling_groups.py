"""One interface to a scaling group in each fake cloud. Machine N has the address 127.0.0.N.

A machine can be missing from the listing (`is_listed`) or from the group (`is_member`), as when one API lags.
"""

from contextlib import contextmanager

from support.fakes.aws.ec2 import FakeEC2, clear_aws_variables
from support.fakes.azure.tenant import AZURE_VARIABLES, SUBSCRIPTION, FakeAzure
from support.fakes.cloud import CloudProxy
from support.fakes.gcp import PROJECT, FakeGCP

from strongroom_client.common.backoff import Backoff
from strongroom_node.ha.join.clouds.discovery import get_discovery
from strongroom_node.sdk.cloud.aws import client as aws_client


class AutoScalingGroup:
    auto_join = "provider=aws tag_key=cluster tag_value=secrets"
    listing_pattern = r"POST ec2\."
    group_pattern = r"POST autoscaling\."

    def __init__(self):
        self.cloud = FakeEC2()

    def resize(self, size):
        self.cloud.desired_size = size

    def add(self, number, *, is_listed=True, is_member=True, is_running=True):
        tags = {"cluster": "secrets" if is_listed else "secrets-2"}
        if is_member:
            tags["aws:autoscaling:groupName"] = "secrets"
            self.cloud.group_members.append(f"i-{number}")
        self.cloud.add_instance(f"i-{number}", f"127.0.0.{number}", tags, "running" if is_running else "stopped")


class ScaleSet:
    auto_join = f"provider=azure subscription_id={SUBSCRIPTION} resource_group=prod vm_scale_set=secrets"
    listing_pattern = "/networkInterfaces$"
    group_pattern = "/secrets(/virtualMachines)?$"

    def __init__(self):
        self.cloud = FakeAzure()
        kind = "Microsoft.Compute/virtualMachineScaleSets"
        self.id = self.cloud.arm.build_id("prod", kind, "secrets")
        self.cloud.arm.define_role("Node", f"{kind}/*/read", f"{kind}/read", "Microsoft.Network/networkInterfaces/read")
        self.cloud.arm.assign(self.cloud.run_on_vm(), "Node")

    def resize(self, size):
        self.cloud.arm.add_resource(self.id, sku={"name": "Standard_D2s_v5", "capacity": size})

    def add(self, number, *, is_listed=True, is_member=True, is_running=True):
        machine_id = f"{self.id}/virtualMachines/{number}"
        if is_member:
            self.cloud.arm.add_resource(machine_id.replace("/prod/", "/PROD/"))
        if is_listed:
            self.add_interface(number, "primary", f"127.0.0.{number}" if is_running else None)

    def add_interface(self, number, name, address):
        machine_id = f"{self.id}/virtualMachines/{number}"
        configurations = [{"properties": {"privateIPAddress": address} if address else {}}]
        properties = {"virtualMachine": {"id": machine_id}, "ipConfigurations": configurations}
        self.cloud.arm.add_resource(f"{machine_id}/networkInterfaces/{name}", properties=properties)


class ManagedInstanceGroup:
    auto_join = "provider=gce tag_value=secrets"
    listing_pattern = "/aggregated/instances$"
    group_pattern = "/instanceGroupManagers/"
    key = (PROJECT, "us-east1", "secrets")

    def __init__(self):
        self.cloud = FakeGCP()
        permissions = [
            f"compute.{kind}.{verb}" for kind in ("instances", "instanceGroupManagers") for verb in ("get", "list")
        ]
        self.account = self.cloud.host_account = self.cloud.iam.add_account("node", permissions)

    def resize(self, size):
        self.cloud.compute.target_sizes[self.key] = size

    def add(self, number, *, is_listed=True, is_member=True, is_running=True, **fields):
        instance = self.cloud.compute.add_instance(f"vm-{number}", self.account, address=f"127.0.0.{number}", **fields)
        instance.tags = ("ssh", "secrets" if is_listed else "secrets-2")
        instance.status = "RUNNING" if is_running else "TERMINATED"
        if is_member:
            instance.created_by = "projects/123456789012/regions/us-east1/instanceGroupManagers/secrets"
            self.cloud.compute.groups.setdefault(self.key, []).append(instance)


GROUP_TYPES = {"aws": AutoScalingGroup, "azure": ScaleSet, "gce": ManagedInstanceGroup}


@contextmanager
def running_group(provider, monkeypatch):
    """Yield an empty group with a desired size of three. This process and its children reach only its cloud."""
    group = GROUP_TYPES[provider]()
    group.resize(3)
    clear_aws_variables(monkeypatch)
    for name in (*AZURE_VARIABLES, "ARM_SUBSCRIPTION_ID", "ARM_TENANT_ID", "ARM_CLIENT_ID", "ARM_CLIENT_SECRET"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(aws_client, "RETRY_BACKOFF", Backoff(0))
    get_discovery.cache_clear()
    with CloudProxy(group.cloud) as proxy:
        proxy.install(monkeypatch)
        yield group
    get_discovery.cache_clear()
    assert not proxy.rejected_hosts
