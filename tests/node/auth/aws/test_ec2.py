"""Logging in as an EC2 instance."""

import base64
import datetime as dt
import json
from functools import cache

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.serialization import Encoding, pkcs7
from cryptography.x509.oid import NameOID

from strongroom_node.auth.aws import ENGINE
from strongroom_node.auth.aws import ec2 as ec2_module
from strongroom_node.auth.aws.tags import RoleTag
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

pytestmark = pytest.mark.integration

START = "2026-01-02T03:04:05Z"
LATER = "2026-01-02T04:04:05Z"


@cache
def generate_signer():
    """Return the key and certificate that sign a region's identity documents."""
    key, name = rsa.generate_private_key(65537, 2048), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "region")])
    start = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + dt.timedelta(365))
    return key, builder.sign(key, hashes.SHA256())


@pytest.fixture
async def ec2(mount, instance):
    pem = base64.b64encode(generate_signer()[1].public_bytes(Encoding.PEM)).decode()
    for kind in ("pkcs7", "identity"):
        await mount.request("update", f"config/certificate/{kind}", {"aws_public_cert": pem, "type": kind})
    await mount.request(
        "update", "role/dev", {"auth_type": "ec2", "bound_ami_id": "ami-12c6146b", "token_policies": "a,b"}
    )
    return mount


def build_document(instance, started=START, **changes):
    fields = {
        "instanceId": instance,
        "imageId": "ami-12c6146b",
        "accountId": "123456789012",
        "region": "eu-west-1",
        "pendingTime": started,
        "privateIp": "10.0.0.1",
    }
    return json.dumps({**fields, **changes}).encode()


def sign_pkcs7(content):
    """Sign a document in the format of the metadata service's `rsa2048` endpoint."""
    key, certificate = generate_signer()
    builder = pkcs7.PKCS7SignatureBuilder().set_data(content).add_signer(certificate, key, hashes.SHA256())
    return {"pkcs7": base64.b64encode(builder.sign(Encoding.DER, [pkcs7.PKCS7Options.Binary])).decode()}


def sign_detached(content):
    """Return a document and its detached signature."""
    signature = generate_signer()[0].sign(content, PKCS1v15(), hashes.SHA256())
    return {"identity": base64.b64encode(content).decode(), "signature": base64.b64encode(signature).decode()}


async def login(mount, proof, **overrides):
    return (await mount.request("update", "login", {"role": "dev", **proof, **overrides})).login


async def expect_denial(mount, proof, message, **overrides):
    with pytest.raises(PermissionDenied, match=message):
        await login(mount, proof, **overrides)


@pytest.mark.parametrize("sign", [sign_pkcs7, sign_detached])
async def test_deeply_nested_identity_document_is_denied(ec2, sign):
    await expect_denial(ec2, sign(b'{"unknown": ' + b"[" * 15_000), "failed to verify")


async def test_reauthentication_requires_the_nonce_of_the_first_login(ec2, instance):
    first = await login(ec2, sign_pkcs7(build_document(instance)))
    assert (first.token.policies, first.display_name) == (("a", "b"), instance)
    assert first.alias_metadata == {"account_id": "123456789012", "auth_type": "ec2"}
    assert first.records == ("role/dev",)
    nonce = first.metadata["nonce"]
    second = await login(ec2, sign_detached(build_document(instance)), nonce=nonce)
    assert "nonce" not in second.metadata
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "client nonce mismatch")
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "client nonce mismatch", nonce="guess")
    assert await login(ec2, sign_pkcs7(build_document(instance, LATER)), nonce=nonce)
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "older than", nonce=nonce)
    data = await ec2.body("read", f"identity-accesslist/{instance}")
    assert (data["role"], data["client_nonce"], data["pending_time"]) == ("dev", nonce, LATER)
    assert await ec2.body("list", "identity-whitelist") == {"keys": [instance]}
    await ec2.request("delete", f"identity-accesslist/{instance}")
    assert await login(ec2, sign_pkcs7(build_document(instance)), nonce="mine")


async def test_instance_migration_allows_a_new_nonce_after_a_restart(ec2, instance):
    await login(ec2, sign_pkcs7(build_document(instance)), nonce="one")
    await expect_denial(ec2, sign_pkcs7(build_document(instance, LATER)), "mismatch", nonce="two")
    await ec2.request("update", "role/dev", {"allow_instance_migration": True})
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "mismatch", nonce="two")
    assert await login(ec2, sign_pkcs7(build_document(instance, LATER)), nonce="two")


@pytest.mark.parametrize("disallowed_by", ["role", "instance"])
async def test_disallowed_reauthentication_is_permanent(ec2, instance, disallowed_by):
    if disallowed_by == "role":
        await ec2.request("update", "role/dev", {"disallow_reauthentication": True})
    first = await login(ec2, sign_pkcs7(build_document(instance)), nonce="n" if disallowed_by == "role" else "")
    assert "nonce" not in first.metadata
    await ec2.request("update", "role/dev", {"disallow_reauthentication": False})
    for nonce in ("n", ""):
        await expect_denial(ec2, sign_pkcs7(build_document(instance)), "reauthentication is disabled", nonce=nonce)


async def test_forged_or_invalid_identity_document_is_rejected(ec2, instance):
    good = sign_pkcs7(build_document(instance))
    changed = base64.b64decode(good["pkcs7"]).replace(instance.encode(), b"i-" + b"0" * (len(instance) - 2))
    wrong = "failed to verify the signature"
    await expect_denial(ec2, {"pkcs7": base64.b64encode(changed).decode()}, wrong)
    await expect_denial(
        ec2, {**sign_detached(build_document(instance)), "identity": base64.b64encode(b"{}").decode()}, wrong
    )
    await expect_denial(ec2, sign_pkcs7(build_document(instance, region="attacker.test/")), wrong)
    await expect_denial(ec2, sign_pkcs7(build_document(instance, "yesterday")), wrong)
    await expect_denial(ec2, sign_pkcs7(b"[" * 5000), wrong)
    await expect_denial(ec2, sign_pkcs7(build_document("i-0123456789abcdef0")), "failed to verify instance ID")
    await expect_denial(
        ec2, sign_pkcs7(build_document(instance, accountId="999999999999")), "not running in the account"
    )
    for fields, message in (
        ({**good, **sign_detached(build_document(instance))}, "provide either pkcs7"),
        ({"identity": "e30="}, "provide either pkcs7"),
        ({**good, "iam_request_url": "x"}, "both ec2 and iam"),
        ({**good, "nonce": "n" * 129}, "128 characters"),
        ({**good, "role": "none"}, "not found"),
    ):
        with pytest.raises(BadRequest, match=message):
            await login(ec2, fields)
    for name in ("pkcs7", "identity"):
        await ec2.request("delete", f"config/certificate/{name}")
    await expect_denial(ec2, good, wrong)


async def test_role_tag_restricts_the_token_and_can_be_denylisted(ec2, instance, aws):
    async def tag(**fields):
        data = await ec2.body("update", "role/dev/tag", fields)
        name = {"Tag.1.Key": data["tag_key"], "Tag.1.Value": data["tag_value"]}
        aws.call("ec2", "CreateTags", **{"ResourceId.1": instance, **name})
        return data["tag_value"]

    await ec2.request("update", "role/dev", {"role_tag": "Strongroom", "token_max_ttl": "1h"})
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "role tag", nonce="n")
    value = await tag(policies="a", max_ttl="5m", instance_id=instance)
    result = await login(ec2, sign_pkcs7(build_document(instance)), nonce="n")
    assert (result.token.policies, result.token.max_ttl) == (("a",), 300)
    await ec2.request("update", "roletag-denylist/" + base64.b64encode(value.encode()).decode())
    assert await ec2.body("list", "roletag-blacklist") == {"keys": [value]}
    assert (await ec2.body("read", f"roletag-denylist/{value}"))["expiration_time"]
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "deny listed", nonce="n")
    for fields in ({"policies": "other"}, {"instance_id": "i-0"}):
        await tag(**fields)
        await expect_denial(ec2, sign_pkcs7(build_document(instance)), "role tag", nonce="n")
    forged = value.replace(":p=a:", ":p=a,b:")
    aws.call("ec2", "CreateTags", **{"ResourceId.1": instance, "Tag.1.Key": "Strongroom", "Tag.1.Value": forged})
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "signature verification", nonce="n")
    with pytest.raises(BadRequest, match="verify the role tag"):
        await ec2.request("update", f"roletag-denylist/{forged}")
    keyless = base64.b64encode(RoleTag(role="unknown").serialize(b"", "n").encode()).decode()
    with pytest.raises(BadRequest, match="verify the role tag"):
        await ec2.request("update", f"roletag-denylist/{keyless}")


async def test_renewal_requires_a_running_instance_on_the_access_list(ec2, instance):
    internal = (await login(ec2, sign_pkcs7(build_document(instance)))).internal
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=internal)
    assert await ENGINE.renew_login(ec2.engine, request)
    with pytest.raises(PermissionDenied, match="not running"):
        await ENGINE.renew_login(
            ec2.engine, Request(**{**_fields(request), "secret_data": {**internal, "account_id": "9" * 12}})
        )
    await ec2.request("delete", f"identity-accesslist/{instance}")
    with pytest.raises(PermissionDenied, match="access list"):
        await ENGINE.renew_login(ec2.engine, request)


async def test_renewal_extends_the_access_list_entry(ec2, instance):
    """A periodic token outlives an entry that only logins update."""
    result = await login(ec2, sign_pkcs7(build_document(instance)))
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=result.internal)
    before = await ec2.body("read", f"identity-accesslist/{instance}")
    for _ in range(3):
        ec2.clock.advance(ec2.engine.system.max_lease_ttl() - 1)
        await ENGINE.periodic(ec2.engine)
        assert await ENGINE.renew_login(ec2.engine, request)
    after = await ec2.body("read", f"identity-accesslist/{instance}")
    changed = {"expiration_time", "last_updated_time"}
    assert {name for name in after if after[name] != before[name]} == changed
    await expect_denial(ec2, sign_pkcs7(build_document(instance)), "client nonce mismatch")


def _fields(request):
    return {"operation": request.operation, "path": request.path, "auth": request.auth}


async def test_iam_role_rejects_login_and_renewal_of_an_ec2_instance(ec2, instance):
    """An iam role need not bind an instance, so any instance would satisfy it."""
    proof = sign_pkcs7(build_document(instance))
    internal = (await login(ec2, proof, nonce="n")).internal
    await ec2.request("delete", "role/dev")
    await ec2.request("update", "role/dev", {"bound_iam_principal_arn": "arn:aws:iam::999999999999:*"})
    with pytest.raises(BadRequest, match="auth method ec2 not allowed"):
        await login(ec2, proof, nonce="n")
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=internal)
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(ec2.engine, request)


async def test_instance_outside_the_bound_cidrs_is_denied(ec2, instance):
    await ec2.request("update", "role/dev", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await ec2.request(
            "update", "login", {"role": "dev", **sign_pkcs7(build_document(instance))}, address="192.0.2.1"
        )


async def test_instance_login_fails_if_the_role_changes_during_the_aws_call(ec2, instance, monkeypatch):
    async def change_role(*_arguments):
        await ec2.request("update", "role/dev", {"token_policies": "a"})

    monkeypatch.setattr(ec2_module, "check_instance", change_role)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(ec2, sign_pkcs7(build_document(instance)))


async def test_deleting_the_role_ends_its_tokens(ec2, instance):
    result = await login(ec2, sign_pkcs7(build_document(instance)), role="DEV")
    assert ec2.describe_token(result) == "valid"
    await ec2.request("delete", "role/dev")
    assert ec2.describe_token(result) == "ended"


async def test_login_fails_if_the_role_is_deleted_while_the_access_list_is_written(ec2, instance, monkeypatch):
    real = ec2_module.put_entry

    def put_and_delete_role(tx, *arguments):
        real(tx, *arguments)
        tx.delete("role/dev")

    monkeypatch.setattr(ec2_module, "put_entry", put_and_delete_role)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(ec2, sign_pkcs7(build_document(instance)))
