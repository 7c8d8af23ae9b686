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
from strongroom_node.auth.aws.tags import RoleTag
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

pytestmark = pytest.mark.integration

START = "2026-01-02T03:04:05Z"
LATER = "2026-01-02T04:04:05Z"


@cache
def signer():
    """A region's key, and its certificate."""
    key, name = rsa.generate_private_key(65537, 2048), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "region")])
    start = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + dt.timedelta(365))
    return key, builder.sign(key, hashes.SHA256())


@pytest.fixture
async def ec2(mount, instance):
    pem = base64.b64encode(signer()[1].public_bytes(Encoding.PEM)).decode()
    for kind in ("pkcs7", "identity"):
        await mount.request("update", f"config/certificate/{kind}", {"aws_public_cert": pem, "type": kind})
    await mount.request(
        "update", "role/dev", {"auth_type": "ec2", "bound_ami_id": "ami-12c6146b", "token_policies": "a,b"}
    )
    return mount


def document(instance, started=START, **changes):
    told = {
        "instanceId": instance,
        "imageId": "ami-12c6146b",
        "accountId": "123456789012",
        "region": "eu-west-1",
        "pendingTime": started,
        "privateIp": "10.0.0.1",
    }
    return json.dumps({**told, **changes}).encode()


def wrapped(content):
    """As the instance's rsa2048 address gives it out."""
    key, certificate = signer()
    builder = pkcs7.PKCS7SignatureBuilder().set_data(content).add_signer(certificate, key, hashes.SHA256())
    return {"pkcs7": base64.b64encode(builder.sign(Encoding.DER, [pkcs7.PKCS7Options.Binary])).decode()}


def beside(content):
    """A document with its signature beside it."""
    signature = signer()[0].sign(content, PKCS1v15(), hashes.SHA256())
    return {"identity": base64.b64encode(content).decode(), "signature": base64.b64encode(signature).decode()}


async def login(mount, proof, **more):
    return (await mount.request("update", "login", {"role": "dev", **proof, **more})).login


async def refused(mount, proof, told, **more):
    with pytest.raises(PermissionDenied, match=told):
        await login(mount, proof, **more)


async def test_the_nonce_says_that_it_is_the_same_program(ec2, instance):
    first = await login(ec2, wrapped(document(instance)))
    assert (first.token.policies, first.display_name) == (("a", "b"), instance)
    assert first.alias_metadata == {"account_id": "123456789012", "auth_type": "ec2"}
    assert first.records == ("role/dev",)
    nonce = first.metadata["nonce"]
    again = await login(ec2, beside(document(instance)), nonce=nonce)
    assert "nonce" not in again.metadata
    await refused(ec2, wrapped(document(instance)), "client nonce mismatch")
    await refused(ec2, wrapped(document(instance)), "client nonce mismatch", nonce="guess")
    assert await login(ec2, wrapped(document(instance, LATER)), nonce=nonce)
    await refused(ec2, wrapped(document(instance)), "older than", nonce=nonce)
    shown = await ec2.body("read", f"identity-accesslist/{instance}")
    assert (shown["role"], shown["client_nonce"], shown["pending_time"]) == ("dev", nonce, LATER)
    assert await ec2.body("list", "identity-whitelist") == {"keys": [instance]}
    await ec2.request("delete", f"identity-accesslist/{instance}")
    assert await login(ec2, wrapped(document(instance)), nonce="mine")


async def test_an_instance_that_was_started_again_may_have_a_new_nonce(ec2, instance):
    await login(ec2, wrapped(document(instance)), nonce="one")
    await refused(ec2, wrapped(document(instance, LATER)), "mismatch", nonce="two")
    await ec2.request("update", "role/dev", {"allow_instance_migration": True})
    await refused(ec2, wrapped(document(instance)), "mismatch", nonce="two")
    assert await login(ec2, wrapped(document(instance, LATER)), nonce="two")


@pytest.mark.parametrize("who", ["role", "instance"])
async def test_once_is_once(ec2, instance, who):
    if who == "role":
        await ec2.request("update", "role/dev", {"disallow_reauthentication": True})
    first = await login(ec2, wrapped(document(instance)), nonce="n" if who == "role" else "")
    assert "nonce" not in first.metadata
    await ec2.request("update", "role/dev", {"disallow_reauthentication": False})
    for nonce in ("n", ""):
        await refused(ec2, wrapped(document(instance)), "reauthentication is disabled", nonce=nonce)


async def test_documents_that_prove_nothing(ec2, instance):
    good = wrapped(document(instance))
    changed = base64.b64decode(good["pkcs7"]).replace(instance.encode(), b"i-" + b"0" * (len(instance) - 2))
    wrong = "failed to verify the signature"
    await refused(ec2, {"pkcs7": base64.b64encode(changed).decode()}, wrong)
    await refused(ec2, {**beside(document(instance)), "identity": base64.b64encode(b"{}").decode()}, wrong)
    await refused(ec2, wrapped(document(instance, region="attacker.test/")), wrong)
    await refused(ec2, wrapped(document(instance, "yesterday")), wrong)
    await refused(ec2, wrapped(b"[" * 5000), wrong)
    await refused(ec2, wrapped(document("i-0123456789abcdef0")), "failed to verify instance ID")
    await refused(ec2, wrapped(document(instance, accountId="999999999999")), "not running in the account")
    for given, told in (
        ({**good, **beside(document(instance))}, "either pkcs7"),
        ({"identity": "e30="}, "either pkcs7"),
        ({**good, "iam_request_url": "x"}, "both ec2 and iam"),
        ({**good, "nonce": "n" * 129}, "128 characters"),
        ({**good, "role": "none"}, "not found"),
    ):
        with pytest.raises(BadRequest, match=told):
            await login(ec2, given)
    for name in ("pkcs7", "identity"):
        await ec2.request("delete", f"config/certificate/{name}")
    await refused(ec2, good, wrong)


async def test_tags_say_what_an_instance_gets(ec2, instance, aws):
    async def tag(**given):
        made = await ec2.body("update", "role/dev/tag", given)
        name = {"Tag.1.Key": made["tag_key"], "Tag.1.Value": made["tag_value"]}
        aws.call("ec2", "CreateTags", **{"ResourceId.1": instance, **name})
        return made["tag_value"]

    await ec2.request("update", "role/dev", {"role_tag": "Strongroom", "token_max_ttl": "1h"})
    await refused(ec2, wrapped(document(instance)), "role tag", nonce="n")
    value = await tag(policies="a", max_ttl="5m", instance_id=instance)
    answer = await login(ec2, wrapped(document(instance)), nonce="n")
    assert (answer.token.policies, answer.token.max_ttl) == (("a",), 300)
    await ec2.request("update", "roletag-denylist/" + base64.b64encode(value.encode()).decode())
    assert await ec2.body("list", "roletag-blacklist") == {"keys": [value]}
    assert (await ec2.body("read", f"roletag-denylist/{value}"))["expiration_time"]
    await refused(ec2, wrapped(document(instance)), "deny listed", nonce="n")
    for given in ({"policies": "other"}, {"instance_id": "i-0"}):
        await tag(**given)
        await refused(ec2, wrapped(document(instance)), "role tag", nonce="n")
    forged = value.replace(":p=a:", ":p=a,b:")
    aws.call("ec2", "CreateTags", **{"ResourceId.1": instance, "Tag.1.Key": "Strongroom", "Tag.1.Value": forged})
    await refused(ec2, wrapped(document(instance)), "signature verification", nonce="n")
    with pytest.raises(BadRequest, match="verify the role tag"):
        await ec2.request("update", f"roletag-denylist/{forged}")
    keyless = base64.b64encode(RoleTag(role="unknown").serialize(b"", "n").encode()).decode()
    with pytest.raises(BadRequest, match="verify the role tag"):
        await ec2.request("update", f"roletag-denylist/{keyless}")


async def test_renewal_needs_the_instance(ec2, instance):
    known = (await login(ec2, wrapped(document(instance)))).internal
    asked = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=known)
    assert await ENGINE.renew_login(ec2.engine, asked)
    with pytest.raises(PermissionDenied, match="not running"):
        await ENGINE.renew_login(
            ec2.engine, Request(**{**_fields(asked), "secret_data": {**known, "account_id": "9" * 12}})
        )
    await ec2.request("delete", f"identity-accesslist/{instance}")
    with pytest.raises(PermissionDenied, match="access list"):
        await ENGINE.renew_login(ec2.engine, asked)


async def test_an_instance_stays_on_the_list_while_it_renews(ec2, instance):
    """Periodic tokens live longer than an entry that only logins write."""
    answer = await login(ec2, wrapped(document(instance)))
    asked = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=answer.internal)
    before = await ec2.body("read", f"identity-accesslist/{instance}")
    for _ in range(3):
        ec2.clock.advance(ec2.engine.system.max_lease_ttl() - 1)
        await ENGINE.periodic(ec2.engine)
        assert await ENGINE.renew_login(ec2.engine, asked)
    after = await ec2.body("read", f"identity-accesslist/{instance}")
    changed = {"expiration_time", "last_updated_time"}
    assert {name for name in after if after[name] != before[name]} == changed
    await refused(ec2, wrapped(document(instance)), "client nonce mismatch")


def _fields(request):
    return {"operation": request.operation, "path": request.path, "auth": request.auth}
