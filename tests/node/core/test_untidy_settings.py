"""Values that Vault accepts, and what a read returns afterwards. `tests/interop/test_differential.py` found them."""

import pytest
from support.harness.node import running_node
from support.suites.differential.values import PUBLIC_KEY_PEM, RSA_CERTIFICATE_PEM

OTP = {"key_type": "otp", "default_user": "u"}
CA = {"key_type": "CA", "allow_user_certificates": True}
CIDRS = {"secret_id_bound_cidrs": ["10.0.0.0/8"]}
STS = {"sts_role": "arn:aws:iam::123456789012:role/a"}
CERTIFICATE = {"aws_public_cert": RSA_CERTIFICATE_PEM}


@pytest.mark.parametrize(
    ("mount", "path", "writes", "expected"),
    [
        ("sys/auth/aws", "auth/aws/config/identity", [{"ec2_metadata": None}], {"ec2_metadata": ()}),
        ("sys/auth/aws", "auth/aws/config/certificate/a", [CERTIFICATE], CERTIFICATE),
        ("sys/auth/aws", "auth/aws/config/tidy/roletag-denylist", [{}], {"safety_buffer": 180 * 86400}),
        (
            "sys/auth/aws",
            "auth/aws/config/certificate/a",
            [{**CERTIFICATE, "type": "identity"}, CERTIFICATE],
            {"type": "identity"},
        ),
        (
            "sys/auth/aws",
            "auth/aws/config/sts/123456789012",
            [{**STS, "external_id": "e"}, {}],
            {**STS, "external_id": "e"},
        ),
        (
            "sys/auth/jwt",
            "auth/jwt/config",
            [{"jwt_validation_pubkeys": PUBLIC_KEY_PEM, "unsupported_critical_cert_extensions": "1.2.3"}],
            {"unsupported_critical_cert_extensions": ("1.2.3",)},
        ),
        (
            "sys/mounts/rabbitmq",
            "rabbitmq/roles/a",
            [{"vhosts": '{"/": {"read": ".*"}}', "vhost_topics": '{"/": {"e": {"read": ".*"}}}'}],
            {
                "vhosts": {"/": {"configure": "", "write": "", "read": ".*"}},
                "vhost_topics": {"/": {"e": {"write": "", "read": ".*"}}},
            },
        ),
        ("sys/auth/radius", "auth/radius/config", [{"host": "h", "secret": "s", "port": 0}], {"port": 1812}),
        ("sys/mounts/pki", "pki/roles/a", [{"not_before_bound": None}], {"not_before_bound": "permit"}),
        ("sys/mounts/ssh", "ssh/roles/a", [{**OTP, "port": None}], {"port": 22}),
        ("sys/mounts/ssh", "ssh/roles/a", [{**CA, "algorithm_signer": ""}], {"algorithm_signer": "default"}),
        ("", "identity/group/name/a", [{"policies": ["b", "A", "b"]}], {"policies": ["A", "b"]}),
        ("", "identity/oidc/config", [{"issuer": "https://a.test"}, {}], {"issuer": "https://a.test"}),
        ("", "sys/rotate/config", [{"enabled": None}], {"enabled": True}),
    ],
)
async def test_noncanonical_setting_values_are_read_back_as_in_vault(mount, path, writes, expected):
    async with running_node() as node:
        if mount:
            await node.request("update", mount, type=mount.rpartition("/")[2])
        for body in writes:
            await node.request("update", path, "root", body)
        data = (await node.request("read", path)).data
    assert {name: data[name] for name in expected} == expected


async def test_writing_null_to_secret_id_bound_cidrs_is_rejected_and_preserves_the_cidrs():
    async with running_node() as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/a", **CIDRS)
        await node.expect_error("update", "auth/approle/role/a/secret-id-bound-cidrs", secret_id_bound_cidrs=None)
        assert (await node.request("read", "auth/approle/role/a/secret-id-bound-cidrs")).data == CIDRS
