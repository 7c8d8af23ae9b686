"""Where AWS' services are, held against its own SDK."""

import pytest
from botocore.session import Session

from strongroom_node.sdk.cloud.aws.partitions import build_service_host, get_partition, is_sts

KNOWN = Session()
PARTITIONS = KNOWN.get_available_partitions()


@pytest.mark.integration
@pytest.mark.parametrize("name", PARTITIONS)
def test_every_partition_of_the_sdk(name):
    partition = get_partition(name)

    def host_of(service):
        made = KNOWN.create_client(service, partition.iam_region, aws_access_key_id="x", aws_secret_access_key="x")
        return made.meta.endpoint_url.removeprefix("https://")

    assert partition.iam_host == host_of("iam")
    assert build_service_host("ec2", partition.iam_region) == host_of("ec2")
    assert is_sts(build_service_host("sts", partition.iam_region))
    for region in KNOWN.get_available_regions("ec2", name):
        assert build_service_host("ec2", region).endswith(f".{partition.domain}")


@pytest.mark.parametrize(
    "host",
    ["sts.s3.amazonaws.com", "sts.eu-west-1.amazonaws.com.cn", "sts.eu-west-1.attacker.test", "iam.amazonaws.com"],
)
def test_what_is_not_sts(host):
    assert not is_sts(host)
