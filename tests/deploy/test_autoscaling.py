"""The template and policy of the autoscaling page, on moto's Auto Scaling, EC2, IAM and KMS.

Each instance is a process on the loopback address that moto assigns. Only addresses, ports and directories differ from
the page. The nodes get their region and their role's keys from a fake metadata service.
"""

import itertools
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from support.fakes.aws.ec2 import FakeInstanceMetadata, clear_aws_variables
from support.fakes.cloud import CloudProxy
from support.harness.clusters.cluster import PATIENT, Cluster, NoResponse, get_root_ca
from support.servers.moto import REGION, running_moto

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(1200)]

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "operations/autoscaling.md").read_text()
TEMPLATE = re.search(r"```hcl\n(.+?)```", PAGE, re.DOTALL)[1]
POLICY = re.search(r"```json\n(.+?)```", PAGE, re.DOTALL)[1]
INITIALIZE_PAGE = (DOCS / "operations/initialize.md").read_text()
ADMINISTRATOR = re.search(r'(?ms)^initialize "administrator".+?^}\n', INITIALIZE_PAGE)[0]
PASSWORD = "first-password"
GROUP = {"AutoScalingGroupName": "secrets"}


class AutoScalingCluster(Cluster):
    def __init__(self, directory, moto, environment):
        super().__init__(directory, 0, extra="workers = 0\n", environment=environment, tls="required")
        self.patience = 300
        self.moto = moto
        self.template = TEMPLATE + ADMINISTRATOR
        self.instance_ids = {}
        certificate = get_root_ca().issue_cert("secrets.example.com")
        certificate.cert_chain_pems[0].write_to_path(directory / "tls.pem")
        certificate.private_key_pem.write_to_path(directory / "tls.key")
        self.vpc_id = moto.call("ec2", "CreateVpc", CidrBlock="127.77.0.0/16").findtext(".//{*}vpcId")
        launch = {"LaunchConfigurationName": "node"}
        moto.call("autoscaling", "CreateLaunchConfiguration", ImageId="ami-12c6146b", InstanceType="m5.large", **launch)
        tag = {"Key": "cluster", "Value": "secrets", "PropagateAtLaunch": "true"}
        settings = {f"Tags.member.1.{name}": value for name, value in tag.items()} | launch | GROUP
        settings |= {"MinSize": "3", "MaxSize": "3", "DesiredCapacity": "3", "VPCZoneIdentifier": self.create_subnet()}
        moto.call("autoscaling", "CreateAutoScalingGroup", **settings)

    def create_subnet(self):
        """Create a subnet for the next instances, because moto would reuse a released address."""
        block = f"127.77.{len(self.nodes)}.0/24"
        subnet = self.moto.call(
            "ec2", "CreateSubnet", VpcId=self.vpc_id, CidrBlock=block, AvailabilityZone=f"{REGION}a"
        )
        return subnet.findtext(".//{*}subnetId")

    def add_new_instances(self):
        """Return a stopped, empty node for each instance that the group has launched since the last call."""
        nodes = []
        for instance in self.moto.call("ec2", "DescribeInstances").iterfind(".//{*}instancesSet/{*}item"):
            if (instance_id := instance.findtext("{*}instanceId")) not in self.instance_ids.values():
                address = instance.findtext("{*}privateIpAddress")
                assert address.startswith("127.77.")
                node = self.add()
                node.host = address
                node.port = self["n0"].port
                node.context.check_hostname = False  # clients would use the load balancer's name
                self.instance_ids[node.name] = instance_id
                nodes.append(node)
        return nodes

    def configuration(self, node, *, joins=True):
        replacements = {
            "{{ GetPrivateIP }}": node.host,
            "0.0.0.0": node.host,
            "8200": node.port,
            "8201": self["n0"].cluster_port,
            "/etc/strongroom": self.folder,
            "/var/lib/strongroom": node.data,
        }
        return re.sub("|".join(map(re.escape, replacements)), lambda match: str(replacements[match[0]]), self.template)

    def replace(self, node):
        """Terminate a stopped node's instance, and start a node on the one that the group launches instead."""
        self.wipe(node)
        self.moto.call("autoscaling", "UpdateAutoScalingGroup", VPCZoneIdentifier=self.create_subnet(), **GROUP)
        instance = {"InstanceId": self.instance_ids[node.name], "ShouldDecrementDesiredCapacity": "false"}
        self.moto.call("autoscaling", "TerminateInstanceInAutoScalingGroup", **instance)
        (replacement,) = self.add_new_instances()
        self.start(replacement)

    def wait_for_three_voters(self):
        """Wait until the members are exactly the running nodes, and all vote."""
        expected = {(node.data / "node-id").read_text(): True for node in self.running()}
        assert len(expected) == 3
        self.wait(lambda: {name: each["voter"] for name, each in self.servers().items()} == expected, "three voters")

    def list_cluster_ids(self):
        return {node.request("GET", "sys/seal-status").body["cluster_id"] for node in self.running()}


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    clear_aws_variables(monkeypatch)
    with running_moto() as moto:
        moto.make_key("alias/secrets")
        keys = moto.make_session("node", "instance")
        policy = POLICY.replace("KEY_ARN", "*")  # moto checks the actions of KMS, but not their resources
        moto.call("iam", "PutRolePolicy", RoleName="node", PolicyName="node", PolicyDocument=policy)
        moto.require_signatures()
        with CloudProxy(FakeInstanceMetadata(keys)) as proxy:
            environment = proxy.environment | PATIENT | {"AWS_ENDPOINT_URL": moto.address, "ADMIN_PASSWORD": PASSWORD}
            with closing(AutoScalingCluster(tmp_path, moto, environment)) as running:
                yield running
        assert not proxy.rejected_hosts


@contextmanager
def writing(cluster):
    """Write through all running nodes from three clients. Yield the list of acknowledged numbers."""
    acknowledged = []
    numbers = itertools.count()
    is_done = threading.Event()

    def write():
        while not is_done.wait(0.1):
            number = next(numbers)
            nodes = [node for node in cluster.nodes.copy().values() if node.is_running]
            with suppress(NoResponse):
                response = nodes[number % len(nodes)].request("POST", f"kv/{number}", {"n": number}, cluster.token)
                if response.status == 204:
                    acknowledged.append(number)

    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(write) for _ in range(3)]
        try:
            yield acknowledged
        finally:
            is_done.set()
        for writer in writers:
            writer.result()


def test_group_forms_one_cluster_and_survives_the_replacement_of_every_machine(cluster):
    first, second, third = originals = cluster.add_new_instances()
    with ThreadPoolExecutor() as threads:
        list(threads.map(cluster.start, [first, second]))
    reason = f"a cluster may already exist on {cluster.instance_ids[third.name]}"
    cluster.wait(lambda: reason in str(first.request("GET", "sys/seal-status").body), reason)
    cluster.start(third)
    login = cluster.leader().request("POST", "auth/userpass/login/admin", {"password": PASSWORD})
    cluster.token = login.body["auth"]["client_token"]
    cluster.wait_for_three_voters()
    (cluster_id,) = cluster.list_cluster_ids()
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/kv", {"type": "kv"})

    with writing(cluster) as acknowledged:
        cluster.wait(lambda: len(acknowledged) > 50, "the clients write")
        originals.sort(key=lambda node: node is not leader)
        for node, terminate in zip(originals, [cluster.kill, cluster.stop, cluster.kill], strict=True):
            if node is originals[-1]:  # as the page advises after the first start
                cluster.template = TEMPLATE.partition("initialize")[0]
            terminate(node)
            count = len(acknowledged)
            cluster.replace(node)
            cluster.wait_for_three_voters()
            assert len(acknowledged) > count + 50

    assert len({node.host for node in cluster}) == 6
    assert cluster.list_cluster_ids() == {cluster_id}
    assert sum(node.log.count("running the initialize requests") for node in cluster) == 1
    for number, node in zip(acknowledged, itertools.cycle(cluster.running())):
        assert cluster.root(node, "GET", f"kv/{number}").data == {"n": number}
    state = cluster.root(cluster.leader(), "GET", "sys/storage/raft/autopilot/state").data
    assert len(state["servers"]) == len(state["voters"]) == 3
    print(f"{len(acknowledged)} acknowledged writes were read back")
