"""AWS service hosts, compared with those of botocore."""

import pytest
from botocore.session import Session

from strongroom_node.sdk.cloud.aws.partitions import build_service_host, get_partition, is_sts

SDK_SESSION = Session()
PARTITIONS = SDK_SESSION.get_available_partitions()


@pytest.mark.integration
@pytest.mark.parametrize("name", PARTITIONS)
def test_hosts_of_every_partition_match_botocore(name):
    partition = get_partition(name)

    def get_sdk_host(service):
        client = SDK_SESSION.create_client(
            service, partition.iam_region, aws_access_key_id="x", aws_secret_access_key="x"
        )
        return client.meta.endpoint_url.removeprefix("https://")

    assert partition.iam_host == get_sdk_host("iam")
    assert build_service_host("ec2", partition.iam_region) == get_sdk_host("ec2")
    assert is_sts(build_service_host("sts", partition.iam_region))
    for region in SDK_SESSION.get_available_regions("ec2", name):
        assert build_service_host("ec2", region).endswith(f".{partition.domain}")


@pytest.mark.parametrize(
    "host",
    ["sts.s3.amazonaws.com", "sts.eu-west-1.amazonaws.com.cn", "sts.eu-west-1.attacker.test", "iam.amazonaws.com"],
)
def test_lookalike_host_is_not_sts(host):
    assert not is_sts(host)
