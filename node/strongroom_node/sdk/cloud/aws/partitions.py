"""AWS partitions: isolated groups of regions, each with its own ARNs, accounts and endpoints. Does no I/O.

Source: botocore, `data/partitions.json` and `data/endpoints.json`
"""

import re
from typing import Final, NamedTuple

REGION: Final = r"[a-z]{2,4}(-[a-z]{2,12}){1,3}-\d{1,2}"
"""The regular expression of a region name.

It is strict so that `s3` is not accepted as a region. The host `sts.s3.amazonaws.com` is a third party's S3 bucket.
"""


class Partition(NamedTuple):
    """A partition's region prefix, its service domain, and its global IAM endpoint."""

    regions: str
    """The prefix of the partition's region names, such as `cn-`."""
    domain: str
    iam_host: str
    iam_region: str


_COMMERCIAL: Final = Partition("", "amazonaws.com", "iam.amazonaws.com", "us-east-1")
_OTHER_PARTITIONS: Final = {
    "aws-cn": Partition("cn-", "amazonaws.com.cn", "iam.cn-north-1.amazonaws.com.cn", "cn-north-1"),
    "aws-us-gov": Partition("us-gov-", "amazonaws.com", "iam.us-gov.amazonaws.com", "us-gov-west-1"),
    "aws-iso": Partition("us-iso-", "c2s.ic.gov", "iam.us-iso-east-1.c2s.ic.gov", "us-iso-east-1"),
    "aws-iso-b": Partition("us-isob-", "sc2s.sgov.gov", "iam.us-isob-east-1.sc2s.sgov.gov", "us-isob-east-1"),
    "aws-iso-e": Partition("eu-isoe-", "cloud.adc-e.uk", "iam.eu-isoe-west-1.cloud.adc-e.uk", "eu-isoe-west-1"),
    "aws-iso-f": Partition("us-isof-", "csp.hci.ic.gov", "iam.us-isof-south-1.csp.hci.ic.gov", "us-isof-south-1"),
    "aws-eusc": Partition("eusc-", "amazonaws.eu", "iam.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1"),
}
_STS: Final = re.compile(rf"sts(-fips)?\.(?P<region>{REGION})\.(?P<domain>[a-z0-9.-]+)")


def get_partition(name: str) -> Partition:
    """Return the partition with this name, as used in ARNs. Defaults to the commercial partition."""
    return _OTHER_PARTITIONS.get(name, _COMMERCIAL)


def build_service_host(service: str, region: str) -> str:
    """Return the host name of a service in a region."""
    return f"{service}.{region}.{find_region_partition(region).domain}"


def is_sts(host: str) -> bool:
    """Return whether a host is a global or regional endpoint of the Security Token Service."""
    match = _STS.fullmatch(host)
    if match is None:
        return host in {"sts.amazonaws.com", "sts-fips.amazonaws.com"}
    return match["domain"] == find_region_partition(match["region"]).domain


def find_region_partition(region: str) -> Partition:
    """Return the partition that contains a region."""
    return next(
        (partition for partition in _OTHER_PARTITIONS.values() if region.startswith(partition.regions)), _COMMERCIAL
    )
