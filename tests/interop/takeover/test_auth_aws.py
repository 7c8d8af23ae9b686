"""The aws auth method survives a takeover. Both servers call moto on loopback."""

import base64
import json
import time

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from support.samples.certificates import SampleCA
from support.servers.moto import ACCOUNT, REGION, encoded, running_moto, sign_login_request
from support.takeover.estates import estate
from support.takeover.logins import assert_converted, build_token_fields, log_in, renew, try_login, write_all

pytestmark = [pytest.mark.interop, pytest.mark.slow]

IMAGE = "ami-12c6146b"
SERVER_ID = {"X_Vault_AWS_IAM_Server_ID": "vault"}


def mount_aws(source, path):
    aws = source.enter(running_moto())
    keys = aws.make_administrator("vault")
    source.post(f"sys/auth/{path}", type="aws")
    client = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), aws.address) | {"sts_region": "us-east-1"}
    client |= {"access_key": keys.access_key, "secret_key": keys.secret_key, "max_retries": 2}
    client |= {"iam_server_id_header_value": "vault", "allowed_sts_header_values": "X-Extra"}
    return aws, write_all(source, f"auth/{path}", {"config/client": client})


@estate(products=("vault",))
def principals(source):
    aws, reads = mount_aws(source, "iam")
    callers = {"ann": aws.make_user("ann", "/team/"), "web": aws.make_session("web", "one", "/apps/")}
    arn = f"arn:aws:iam::{ACCOUNT}"
    bodies = {
        "config/identity": {"iam_alias": "canonical_arn", "ec2_alias": "instance_id", "ec2_metadata": "region"},
        "config/sts/111111111111": {"sts_role": "arn:aws:iam::111111111111:role/vault", "external_id": "x"},
        "role/ann": {"bound_iam_principal_arn": f"{arn}:user/team/ann", **build_token_fields(source)},
        "role/team": {"bound_iam_principal_arn": f"{arn}:user/team/*", "policies": "a", "ttl": 600},
        "role/web": {"bound_iam_principal_arn": f"{arn}:role/web", "resolve_aws_unique_ids": False},
    }
    reads |= write_all(source, "auth/iam", bodies)
    logins = {"ann": callers["ann"], "team": callers["ann"], "web": callers["web"]}
    tokens = {
        role: log_in(source, "auth/iam/login", role=role, **sign_login_request(keys, **SERVER_ID))
        for role, keys in logins.items()
    }
    return reads, logins, tokens


@pytest.mark.parametrize("role", ["ann", "team", "web"])
def test_iam_principal_logs_in_and_renews_only_while_its_arn_is_bound_to_the_role(server, principals, role):
    reads, logins, tokens = principals
    assert_converted(server, {path: data for path, data in reads.items() if "role/" not in path or role in path})
    assert try_login(server, "auth/iam/login", role=role, **sign_login_request(logins[role])) != 200
    after = log_in(server, "auth/iam/login", role=role, **sign_login_request(logins[role], **SERVER_ID))
    assert (after["policies"], after["entity_id"]) == (tokens[role]["policies"], tokens[role]["entity_id"])
    assert renew(server, tokens[role]) == 200
    server.post(f"auth/iam/role/{role}", bound_iam_principal_arn=f"arn:aws:iam::{ACCOUNT}:user/other/*")
    assert renew(server, tokens[role]) != 200


@estate(products=("vault",))
def instances(source):
    aws, reads = mount_aws(source, "ec2")
    signer = SampleCA(now=time.time(), key=rsa.generate_private_key(65537, 2048))
    lists = "account_id ami_id ec2_instance_id iam_instance_profile_arn iam_role_arn region subnet_id vpc_id"
    bodies = {
        "config/certificate/region": {"aws_public_cert": encoded(signer.pem.encode()), "type": "identity"},
        "config/tidy/identity-accesslist": {"safety_buffer": 600, "disable_periodic_tidy": True},
        "config/tidy/roletag-denylist": {"safety_buffer": 700},
        "role/dev": {
            "auth_type": "ec2",
            "bound_ami_id": IMAGE,
            "role_tag": "Vault",
            "policies": "a,b",
            "allow_instance_migration": True,
        },
        "role/all": {
            "auth_type": "ec2",
            "disallow_reauthentication": True,
            **{f"bound_{name}": name for name in lists.split()},
        },
        "role/inferred": {"bound_ami_id": IMAGE, "inferred_entity_type": "ec2_instance", "inferred_aws_region": REGION},
    }
    reads |= write_all(source, "auth/ec2", bodies)
    documents = {}
    for name in ("allowed", "denied"):
        instance = aws.call("ec2", "RunInstances", ImageId=IMAGE, MinCount="1", MaxCount="1").findtext(
            ".//{*}instanceId"
        )
        tag = source.post("auth/ec2/role/dev/tag", policies="a", max_ttl=900, instance_id=instance)["data"]["tag_value"]
        aws.call("ec2", "CreateTags", **{"ResourceId.1": instance, "Tag.1.Key": "Vault", "Tag.1.Value": tag})
        fields = {"instanceId": instance, "imageId": IMAGE, "accountId": ACCOUNT, "region": REGION}
        content = json.dumps(fields | {"pendingTime": "2026-01-02T03:04:05Z"}).encode()
        signature = signer.key.sign(content, padding.PKCS1v15(), hashes.SHA256())
        documents[name] = {"role": "dev", "identity": encoded(content), "signature": encoded(signature)}
    source.post(f"auth/ec2/roletag-denylist/{base64.b64encode(tag.encode()).decode()}")
    auth = log_in(source, "auth/ec2/login", nonce="first", **documents["allowed"])
    entry = "auth/ec2/identity-accesslist/" + source.list("auth/ec2/identity-accesslist")["keys"][0]
    return reads, documents, auth, entry, source.get(entry)


def test_ec2_nonce_role_tag_and_deny_list_apply_after_the_takeover(server, instances):
    reads, documents, auth, entry, before = instances
    assert_converted(server, reads | {entry: before}, "creation_time", "expiration_time", "last_updated_time")
    assert server.get(entry)["expiration_time"][:19] == before["expiration_time"][:19]
    assert try_login(server, "auth/ec2/login", nonce="other", **documents["allowed"]) != 200
    assert try_login(server, "auth/ec2/login", nonce="first", **documents["denied"]) != 200
    after = log_in(server, "auth/ec2/login", nonce="first", **documents["allowed"])
    assert (after["policies"], after["lease_duration"]) == (auth["policies"], 900)
    assert (
        0 < server.post("auth/token/renew", token=auth["client_token"], increment=5000)["auth"]["lease_duration"] <= 900
    )
    server.delete(entry)
    assert renew(server, auth) != 200
