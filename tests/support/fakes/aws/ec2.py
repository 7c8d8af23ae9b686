"""The metadata services of EC2 and ECS, and the listings of EC2 and Auto Scaling with the faults that moto lacks."""

import os
import re

from support.fakes.cloud import CloudResponse, FakeCloud
from support.servers.moto import ACCOUNT, REGION

from strongroom_client.common.aws_signature import AWSKeys

ROLE_KEYS = AWSKeys("ASIAROLE", "role-secret", "role-token")


def clear_aws_variables(monkeypatch):
    """Hide the developer's identity and endpoints. The variables that `conftest.py` sets remain."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "ECS_")) and not re.search("METADATA.*ENDPOINT|(CONFIG|CREDENTIALS)_FILE", name):
            monkeypatch.delenv(name)


class FakeInstanceMetadata(FakeCloud):
    """Requires a session token, as IMDSv2 does."""

    local_paths = ("/latest/", "/ecs/task")

    def __init__(self, keys=ROLE_KEYS):
        super().__init__()
        self.keys = keys

    def build_environment(self):
        return dict.fromkeys(("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"), self.url)

    def handle(self, request):
        if request.path == "/ecs/task":
            return CloudResponse(200, {"TaskARN": f"arn:aws:ecs:us-west-2:{ACCOUNT}:task/main/1"})
        if (request.method, request.path) == ("PUT", "/latest/api/token"):
            return CloudResponse(200, b"session", {"X-Aws-Ec2-Metadata-Token-Ttl-Seconds": "60"})
        if request.headers.get("x-aws-ec2-metadata-token") != "session":
            return CloudResponse(401)
        document = {
            "dynamic/instance-identity/document": {"region": REGION},
            "meta-data/placement/availability-zone": f"{REGION}a".encode(),
            "meta-data/iam/security-credentials": b"node",
            "meta-data/iam/security-credentials/node": {
                "Code": "Success",
                "AccessKeyId": self.keys.access_key,
                "SecretAccessKey": self.keys.secret_key,
                "Token": self.keys.session_token,
                "Expiration": "2099-01-01T00:00:00Z",
            },
        }.get(request.path.removeprefix("/latest/").rstrip("/"))
        return CloudResponse(200 if document else 404, document)


class FakeEC2(FakeInstanceMetadata):
    hosts = ("*.amazonaws.com",)

    def __init__(self):
        super().__init__()
        self.instances = []
        self.group_members = []
        self.desired_size = 0

    def add_instance(self, name, address, tags, state="running", extra_xml=""):
        tag_items = "".join(f"<item><key>{key}</key><value>{value}</value></item>" for key, value in tags.items())
        xml = (
            f"<item><reservationId>r-{name}</reservationId>"
            f"<instancesSet><item><instanceId>{name}</instanceId><privateIpAddress>{address}</privateIpAddress>"
            f"<instanceState><name>{state}</name></instanceState><tagSet>{tag_items}</tagSet>{extra_xml}"
            "</item></instancesSet></item>"
        )
        self.instances.append(
            ({f"tag:{key}": value for key, value in tags.items()} | {"instance-state-name": state}, xml)
        )

    def build_error(self, status, message):
        code = {401: "AuthFailure", 403: "UnauthorizedOperation", 429: "RequestLimitExceeded"}.get(
            status, "Unavailable"
        )
        body = f"<Response><Errors><Error><Code>{code}</Code><Message>{message}</Message></Error></Errors></Response>"
        return CloudResponse(503 if status == 429 else status, body.encode())

    def handle(self, request):
        if not request.host:
            return super().handle(request)
        action = request.form["Action"]
        assert request.host.startswith("autoscaling.") == (action == "DescribeAutoScalingGroups")
        content = self._describe_instances(request.form) if action == "DescribeInstances" else self._describe_group()
        return CloudResponse(200, f'<{action}Response xmlns="urn:aws">{content}</{action}Response>'.encode())

    def _describe_instances(self, form):
        """Filter after paging, so that a page can be empty."""
        start = int(form.get("NextToken", 0))
        end = start + self.page_size
        filters = {
            form[key]: [value for name, value in form.items() if name.startswith(key.replace("Name", "Value"))]
            for key in form
            if key.endswith(".Name")
        }
        items = "".join(
            xml
            for attributes, xml in self.instances[start:end]
            if all(attributes.get(name) in values for name, values in filters.items())
        )
        token = f"<nextToken>{end}</nextToken>" if end < len(self.instances) else ""
        return f"<reservationSet>{items}</reservationSet>{token}"

    def _describe_group(self):
        members = "".join(f"<member><InstanceId>{name}</InstanceId></member>" for name in self.group_members)
        return (
            "<DescribeAutoScalingGroupsResult><AutoScalingGroups><member>"
            f"<DesiredCapacity>{self.desired_size}</DesiredCapacity><Instances>{members}</Instances>"
            "</member></AutoScalingGroups></DescribeAutoScalingGroupsResult>"
        )
