"""Call the AWS API with the operator's credentials: IAM principals, EC2 instances and cross-account roles."""

from collections.abc import Mapping
from dataclasses import dataclass
from xml.etree import ElementTree as ET

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.auth.aws.arn import IAMPrincipal, parse_arn
from strongroom_node.auth.aws.caller import DEFAULT_STS_URL
from strongroom_node.auth.aws.engine import AWSAuthEngine
from strongroom_node.sdk.cloud.aws.client import (
    AWS,
    AWSErrorResponse,
    AWSUnavailable,
    load_node_credentials,
    parse_temporary_credentials,
)
from strongroom_node.sdk.cloud.aws.partitions import build_service_host, get_partition
from strongroom_node.sdk.errors import PermissionDenied


@dataclass(frozen=True, slots=True)
class EC2Instance:
    """An EC2 instance as AWS describes it. Missing attributes are empty strings."""

    id: str
    state: str
    image_id: str
    vpc_id: str
    subnet_id: str
    profile_arn: str
    tags: Mapping[str, str]


class AWSAccountClient(AWS):
    """A client for the principals and instances of one AWS account. Create it with `create_account_client`."""

    def __init__(self, engine: AWSAuthEngine, keys: AWSKeys) -> None:
        """Use the credentials for one account."""
        self._config = engine.get_client_config()
        super().__init__(keys, engine.system.now, max_retries=self._config.max_retries, client=engine.web_client)

    async def call(self, service: str, url: str, region: str, action: str, **parameters: str) -> ET.Element:
        """Sign and send one call. Raises AWSErrorResponse, SystemThrottled or SystemUnreachable."""
        try:
            return await super().call(service, url, region, action, **parameters)
        except AWSUnavailable as error:
            raise error.classify() from error

    async def _call_iam(self, principal: IAMPrincipal, action: str, parameter: str) -> ET.Element:
        """Call an IAM action, passing the principal's name as `parameter`."""
        partition = get_partition(principal.partition)
        url = self._config.iam_endpoint or f"https://{partition.iam_host}"
        return await self.call("iam", url, partition.iam_region, action, **{parameter: principal.name})

    async def fetch_arn_and_unique_id(self, principal: IAMPrincipal) -> tuple[str, str]:
        """Return a principal's ARN including its path, and its unique ID, which changes if the principal is recreated.

        Raises AWSErrorResponse if the principal does not exist in that account.
        """
        kind = {"user": "User", "role": "Role", "instance-profile": "InstanceProfile"}[principal.kind]
        root = await self._call_iam(principal, f"Get{kind}", f"{kind}Name")
        arn, unique_id = (root.findtext(f".//{{*}}{kind}/{{*}}{name}", "") for name in ("Arn", f"{kind}Id"))
        if not unique_id or parse_arn(arn).canonical_arn != principal.canonical_arn:
            raise AWSErrorResponse(
                f"Get{kind}", "the credentials belong to another AWS account: configure config/sts for this account"
            )
        return arn, unique_id

    async def fetch_profile_role(self, profile: IAMPrincipal) -> str:
        """Return the ARN of an instance profile's role, or "" if it has none in the profile's account."""
        root = await self._call_iam(profile, "GetInstanceProfile", "InstanceProfileName")
        arn = root.findtext(".//{*}Roles/{*}member/{*}Arn", "")
        return arn if arn.split(":")[4:5] == [profile.account] else ""

    async def fetch_instance(self, instance_id: str, region: str, account: str) -> EC2Instance:
        """Return a running instance of the account. Raise PermissionDenied if there is none.

        A caller can claim any instance ID. The instance must therefore belong to `account`, so that a caller cannot
        impersonate an instance of another account.
        """
        url = self._config.endpoint or f"https://{build_service_host('ec2', region)}"
        try:
            root = await self.call("ec2", url, region, "DescribeInstances", **{"InstanceId.1": instance_id})
        except AWSErrorResponse as error:
            if error.code.startswith("InvalidInstanceID"):
                raise PermissionDenied("failed to verify instance ID: no such instance") from error
            raise
        owner = root.findtext("{*}reservationSet/{*}item/{*}ownerId", "")
        item = root.find("{*}reservationSet/{*}item/{*}instancesSet/{*}item")
        instance = None if item is None or owner != account else _parse_instance(item)
        if instance is None or instance.id != instance_id or instance.state != "running":
            raise PermissionDenied("failed to verify instance ID: it is not running in the account")
        return instance

    async def assume_role(self, role: str, external_id: str) -> AWSKeys:
        """Assume a role and return its temporary credentials, which are valid for an hour."""
        extra_parameters = {"ExternalId": external_id} if external_id else {}
        root = await self.call(
            "sts",
            self._config.sts_endpoint or DEFAULT_STS_URL,
            self._config.sts_region or "us-east-1",
            "AssumeRole",
            RoleArn=role,
            RoleSessionName="strongroom",
            **extra_parameters,
        )
        return parse_temporary_credentials(root)


async def create_account_client(engine: AWSAuthEngine, account: str) -> AWSAccountClient:
    """Return a client for an account, with the mount's credentials or those of the role in `config/sts`."""
    config = engine.get_client_config()
    keys = (
        AWSKeys(config.access_key, config.secret_key)
        if config.access_key
        else await load_node_credentials(engine.system)
    )
    aws = AWSAccountClient(engine, keys)
    sts_config = engine.get_sts_role(account)
    return (
        aws
        if sts_config is None
        else AWSAccountClient(engine, await aws.assume_role(sts_config.sts_role, sts_config.external_id))
    )


def _parse_instance(item: ET.Element) -> EC2Instance:
    return EC2Instance(
        id=item.findtext("{*}instanceId", ""),
        state=item.findtext("{*}instanceState/{*}name", ""),
        image_id=item.findtext("{*}imageId", ""),
        vpc_id=item.findtext("{*}vpcId", ""),
        subnet_id=item.findtext("{*}subnetId", ""),
        profile_arn=item.findtext("{*}iamInstanceProfile/{*}arn", ""),
        tags={tag.findtext("{*}key", ""): tag.findtext("{*}value", "") for tag in item.iterfind("{*}tagSet/{*}item")},
    )
