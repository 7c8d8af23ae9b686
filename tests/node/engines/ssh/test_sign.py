"""Signing SSH keys: the principals, TTLs, key types and extensions that a role allows."""

import shutil
import subprocess
from base64 import b64encode

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_ssh_public_identity
from support.harness.faults.pauses import BLOCKING_CALLS_MAX, counted_calls
from support.harness.node import running_node

from strongroom_node.engines.ssh import keypair, sign
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

KEY = keypair.encode_public_key(ed25519.Ed25519PrivateKey.generate().public_key())
FIDO = "sk-ssh-ed25519@openssh.com AAAAGnNrLXNzaC1lZDI1NTE5QG9wZW5zc2guY29tAAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dmAAAABHNzaDo="


@pytest.fixture
async def role(ssh):
    """Generate a CA, and return a function that writes the role `r`."""
    await ssh.request("update", "config/ca", {"key_type": "ed25519"})

    async def write(**fields):
        await ssh.request("update", "roles/r", {"key_type": "ca", "allow_user_certificates": True, **fields})

    return write


async def sign_key(ssh, **fields):
    data = await ssh.body("update", "sign/r", {"public_key": KEY, **fields})
    certificate = load_ssh_public_identity(data["signed_key"].encode())
    certificate.verify_cert_signature()
    assert certificate.serial == int(data["serial_number"], 16)
    return certificate


async def expect_rejection(ssh, message, **fields):
    with pytest.raises(BadRequest, match=message):
        await sign_key(ssh, **fields)


async def test_validity_follows_the_role_and_the_requested_ttl(ssh, role):
    now = int(ssh.clock())
    await role(allowed_users="*", default_user="u", max_ttl="30m", not_before_duration=0)
    assert ((certificate := await sign_key(ssh)).valid_after, certificate.valid_before) == (now, now + 1800)
    assert (await sign_key(ssh, ttl="1m")).valid_before == now + 60
    await expect_rejection(ssh, "larger than maximum allowed 1800", ttl="31m")


async def test_valid_after_is_clamped_to_the_epoch(ssh, role):
    await role(allowed_users="*", default_user="u", not_before_duration="600000h")
    assert (await sign_key(ssh)).valid_after == 0


async def test_empty_principals_are_rejected_by_default(ssh, role):
    """OpenSSH accepts a certificate without principals for any user."""
    await role(allowed_users="*")
    for principals in ("", ",", " , "):
        await expect_rejection(ssh, "no principals", valid_principals=principals)
    await role(allow_host_certificates=True, allowed_domains="*", default_user="u")
    await expect_rejection(ssh, "no principals", cert_type="host")


async def test_host_principal_must_be_a_strict_subdomain_of_an_allowed_domain(ssh, role):
    await role(allow_host_certificates=True, allowed_domains="example.com", allow_subdomains=True)
    assert (await sign_key(ssh, cert_type="host", valid_principals="a.example.com")).valid_principals == [
        b"a.example.com"
    ]
    for name in ("example.com", "evilexample.com", "example.com.evil.org", "a.example.com "[::-1], ".EXAMPLE.com"):
        await expect_rejection(ssh, "not a valid value", cert_type="host", valid_principals=name)


async def test_entity_name_cannot_inject_principals_through_a_template(ssh, role):
    """Templates are rendered with names that callers can choose."""
    await role(allowed_users="{{identity.entity.name}}-admin", allowed_users_template=True)

    async def sign_as(entity, principal):
        declaration, fields = ssh.table.match("sign/r", Operation.UPDATE)
        data = {**fields, "public_key": KEY, "valid_principals": principal}
        token = TokenEntry(key="k", entity_id=entity, display_name="userpass-x")
        request = Request(Operation.UPDATE, "ssh/sign/r", fields=data, declaration=declaration, auth=token)
        return await declaration.update(ssh.engine, request)

    response = await sign_as("ann", "ann-admin")
    assert b"vault-userpass-x-" in load_ssh_public_identity(response.data["signed_key"].encode()).key_id
    for entity, principal in (("ann", "bob-admin"), ("root,x", "root"), ("", "-admin"), ("*", "root")):
        with pytest.raises(BadRequest, match=r"not a valid value|not configured to allow any"):
            await sign_as(entity, principal)


@pytest.mark.parametrize(
    ("name", "character"),
    [("*", '"*"'), ("?oot", '"?"'), ("root,ann", "a comma"), ("a/b", '"/"'), ("a+b", '"+"'), ("a b", "a space")],
)
async def test_templated_value_with_glob_or_list_characters_is_rejected(name, character):
    """Clients treat host principals as patterns, and a comma splits one principal into two."""
    reason = f"the caller's value contains {character}"
    async with running_node() as node:
        await node.policy("signer", 'path "ssh/*" { capabilities = ["update"] }')
        await node.request("update", "sys/mounts/ssh", type="ssh")
        await node.request("update", "ssh/config/ca", key_type="ed25519")
        entity = (await node.request("update", "identity/entity", name="ann", metadata={"login": name})).data["id"]
        await node.request("update", "auth/token/roles/any", allowed_entity_aliases="*")
        accessor = (await node.request("read", "sys/auth")).data["token/"]["accessor"]
        await node.request("update", "identity/entity-alias", name="ann", canonical_id=entity, mount_accessor=accessor)
        response = await node.request("update", "auth/token/create/any", entity_alias="ann", policies=["signer"])
        token, login = response.auth.client_token, "{{identity.entity.metadata.login}}"
        host = {"allow_host_certificates": True, "allowed_domains": login, "allowed_domains_template": True}
        user = {"allow_user_certificates": True, "allowed_users": login, "allowed_users_template": True}
        await node.request(
            "update",
            "ssh/roles/r",
            key_type="ca",
            allow_bare_domains=True,
            default_user=login,
            default_user_template=True,
            **host,
            **user,
        )
        for fields in ({}, {"valid_principals": name}, {"valid_principals": name, "cert_type": "host"}):
            error = await node.expect_error("update", "ssh/sign/r", token, public_key=KEY, **fields)
            assert isinstance(error, BadRequest)
            assert reason in str(error)
        await node.request("update", "ssh/roles/r", key_type="ca", **{**user, "allowed_users": f"guest,{login}"})
        assert reason in str(
            await node.expect_error("update", "ssh/sign/r", token, public_key=KEY, valid_principals="x")
        )
        otp_role = {"default_user": "guest", "allowed_users": login, "allowed_users_template": True}
        await node.request("update", "ssh/roles/otp", key_type="otp", cidr_list="192.0.2.0/24", **otp_role)
        assert reason in str(await node.expect_error("update", "ssh/creds/otp", token, ip="192.0.2.1", username=name))


@pytest.mark.integration
async def test_default_user_template_uses_the_login_name():
    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        await node.request("update", "auth/userpass/users/ann", password="password", token_policies="signer")
        await node.policy("signer", 'path "ssh/sign/r" { capabilities = ["update"] }')
        accessor = (await node.request("read", "sys/auth")).data["userpass/"]["accessor"]
        await node.request("update", "sys/mounts/ssh", type="ssh")
        await node.request("update", "ssh/config/ca", key_type="ed25519")
        name = f"{{{{identity.entity.aliases.{accessor}.name}}}}"
        role = {"allow_user_certificates": True, "allowed_users": name, "allowed_users_template": True}
        await node.request(
            "update", "ssh/roles/r", key_type="ca", default_user=name, default_user_template=True, **role
        )
        token = (await node.request("update", "auth/userpass/login/ann", "", password="password")).auth.client_token
        response = await node.request("update", "ssh/sign/r", token, public_key=KEY)
        assert load_ssh_public_identity(response.data["signed_key"].encode()).valid_principals == [b"ann"]


async def test_unrenderable_template_fails_the_default_user_but_only_drops_an_extension(ssh, role):
    await role(allowed_users="*", default_user="{{identity.entity.name}}", default_user_template=True)
    await expect_rejection(ssh, "could not be rendered")
    extensions = {"permit-pty": "", "login@example.com": "{{identity.entity.name}}"}
    await role(allowed_users="*", default_user="u", default_extensions=extensions, default_extensions_template=True)
    response = await ssh.request("update", "sign/r", {"public_key": KEY})
    assert "login@example.com" in response.warnings[0]
    assert load_ssh_public_identity(response.data["signed_key"].encode()).extensions == {b"permit-pty": b""}


async def test_unsupported_public_key_is_rejected(ssh, role):
    await role(allowed_users="*", default_user="u")
    certificate = (await ssh.body("update", "sign/r", {"public_key": KEY}))["signed_key"]
    mislabelled = KEY.replace("ssh-ed25519", "ssh-rsa")
    for text in (
        "x",
        "ssh-ed25519",
        "ssh-ed25519 AAAA",
        mislabelled,
        certificate,
        FIDO[:-12],
        FIDO.replace("sk-ssh-ed25519", "sk-ecdsa-sha2-nistp256"),
        FIDO + " " + "x" * 20_000,
        "ssh-rsa " + "A" * 20_000,
        "ß",
    ):
        await expect_rejection(ssh, "not a supported public key", public_key=text)


@pytest.mark.integration
async def test_allowed_user_key_lengths_restrict_key_types_and_sizes(ssh, role):
    texts = {
        "rsa": keypair.encode_public_key(rsa.generate_private_key(65537, 2048).public_key()),
        "p256": keypair.encode_public_key(ec.generate_private_key(ec.SECP256R1()).public_key()),
        "p384": keypair.encode_public_key(ec.generate_private_key(ec.SECP384R1()).public_key()),
        "ed25519": KEY,
    }
    for lengths, allowed in (
        ({}, set(texts)),
        ({"ssh-rsa": 2048}, {"rsa"}),
        ({"rsa": "3072", "ec": [256, 384]}, {"p256", "p384"}),
        ({"ecdsa-sha2-nistp384": 384, "ed25519": 0}, {"p384", "ed25519"}),
        ({"ecdsa-sha2-nistp256": 0, "ssh-ed25519": 256}, {"p256", "ed25519"}),  # the type name implies the key length
        ({"dsa": 1024}, set()),
    ):
        await role(allowed_users="*", default_user="u", allowed_user_key_lengths=lengths)
        for name, text in texts.items():
            if name in allowed:
                await sign_key(ssh, public_key=text)
            else:
                await expect_rejection(ssh, "key requirements", public_key=text)


async def test_principal_count_and_certificate_size_are_limited(ssh, role):
    await role(allowed_users="*", default_user="u", allow_user_key_ids=True, allowed_extensions="*")
    await expect_rejection(ssh, "at most 256 principals", valid_principals=",".join(map(str, range(257))))
    await expect_rejection(ssh, "16384 bytes in total", key_id="x" * 20_000)
    await expect_rejection(ssh, "16384 bytes in total", valid_principals="x," * 20_000)
    await expect_rejection(ssh, "16384 bytes in total", extensions={"a@b": "x" * 20_000})


class CountedName(str):
    """A name whose comparisons are function calls, so that a search through a list counts as work."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other):
        return super().__eq__(other)


async def test_principal_check_is_fast_with_many_allowed_names(ssh, role, monkeypatch):
    names = [f"n{number}" for number in range(5000)]
    host = {"allow_host_certificates": True, "allow_subdomains": True, "allowed_domains": ",".join(names)}
    await role(allowed_users=",".join(names), **host)
    split = sign.split_comma_list
    monkeypatch.setattr(sign, "split_comma_list", lambda text: [*map(CountedName, split(text))])
    costs = []
    for count in (1, 256):
        with counted_calls(is_background_counted=False) as calls:
            await sign_key(ssh, valid_principals=",".join(names[-count:]))
            await sign_key(ssh, cert_type="host", valid_principals=",".join(f"a.b.{name}" for name in names[-count:]))
        costs.append(calls.total)
    assert costs[1] < costs[0] + 100 * 256  # a search would take thousands of calls for each principal
    with counted_calls() as calls:
        await expect_rejection(ssh, "at most 256 principals", valid_principals=",".join(names[-2000:]))
    assert calls.most_per_iteration < BLOCKING_CALLS_MAX


@pytest.mark.integration
async def test_rsa_signing_runs_off_the_event_loop(ssh):
    await ssh.request("update", "config/ca", {"key_bits": 2048})
    await ssh.request("update", "roles/r", {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*"})
    before = ssh.system.blocking_calls
    await sign_key(ssh, valid_principals="u")
    assert ssh.system.blocking_calls == before + 1


@pytest.mark.parametrize("cert_type", ["user", "host"])
async def test_a_role_may_allow_empty_principals(ssh, role, cert_type):
    await role(allow_host_certificates=True)
    await expect_rejection(ssh, "allow_empty_principals", cert_type=cert_type)
    await role(allow_host_certificates=True, allow_empty_principals=True)
    assert (await ssh.body("read", "roles/r"))["allow_empty_principals"] is True
    assert (await sign_key(ssh, cert_type=cert_type)).valid_principals == []
    await expect_rejection(ssh, "not configured to allow any principals", cert_type=cert_type, valid_principals="root")


@pytest.mark.parametrize(
    ("restriction", "fields", "message"),
    [
        ({"allowed_domains": "*"}, {"cert_type": "host", "valid_principals": "a"}, "'host' is not allowed by role"),
        ({"allow_user_certificates": False, "allow_host_certificates": True}, {}, "'user' is not allowed by role"),
        ({}, {"key_id": "admin"}, "setting key_id is not allowed"),
        (
            {"allowed_critical_options": "force-command"},
            {"critical_options": {"force": "x"}},
            "critical options not on",
        ),
        ({}, {"extensions": {"permit-pty": ""}}, r"\[permit-pty\] are not on"),
        ({"allowed_extensions": "permit-pty"}, {"extensions": {"permit-pty": "", "permit": ""}}, r"\[permit\] are not"),
        ({"allowed_users": "ann"}, {}, "u is not a valid value"),
    ],
)
async def test_request_beyond_the_permissions_of_the_role_is_rejected(ssh, role, restriction, fields, message):
    await role(**{"allowed_users": "*", "default_user": "u", **restriction})
    await expect_rejection(ssh, message, **fields)


async def test_bare_domain_does_not_allow_its_subdomains(ssh, role):
    await role(allow_host_certificates=True, allowed_domains="example.com", allow_bare_domains=True)
    assert await sign_key(ssh, cert_type="host", valid_principals="example.com")
    await expect_rejection(ssh, "not a valid value", cert_type="host", valid_principals="a.example.com")


async def test_generated_key_must_have_an_allowed_length(ssh, role):
    await role(allowed_users="*", default_user="u", allowed_user_key_lengths={"ec": 384})
    assert await ssh.request("update", "issue/r", {"key_type": "ec", "key_bits": 384})
    with pytest.raises(BadRequest, match="key requirements"):
        await ssh.request("update", "issue/r", {"key_type": "ec", "key_bits": 256})


async def test_ca_and_otp_roles_are_not_interchangeable(ssh, role):
    await role(allowed_users="*", default_user="u")
    with pytest.raises(BadRequest, match="cannot generate OTPs"):
        await ssh.request("update", "creds/r", {"ip": "10.0.0.1"})
    await ssh.request("update", "roles/r", {"key_type": "otp", "default_user": "u"})
    await expect_rejection(ssh, "cannot sign keys")


def build_fido_ecdsa_key():
    point = ec.generate_private_key(ec.SECP256R1()).public_key()
    name = b"sk-ecdsa-sha2-nistp256@openssh.com"
    fields = (name, b"nistp256", point.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint), b"ssh:work")
    return (name + b" " + b64encode(b"".join(len(field).to_bytes(4) + field for field in fields))).decode()


@pytest.mark.integration
@pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="needs ssh-keygen")
@pytest.mark.parametrize(("ca_type", "bits"), [("ed25519", 0), ("ec", 384), ("rsa", 2048)])
async def test_fido_key_gets_a_certificate_that_ssh_keygen_verifies(ssh, ca_type, bits):
    def run_keygen(option, text):
        command = [shutil.which("ssh-keygen"), option, "-f", "-"]
        return subprocess.run(command, input=text, capture_output=True, text=True, check=True).stdout

    await ssh.request("update", "config/ca", {"key_type": ca_type, "key_bits": bits})
    role = {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*", "default_user": "ann"}
    await ssh.request("update", "roles/r", role)
    for key in (FIDO + " ann@laptop\n", build_fido_ecdsa_key()):
        description = run_keygen("-L", (await ssh.body("update", "sign/r", {"public_key": key}))["signed_key"])
        assert key.split()[0].replace("@", "-cert-v01@") + " user certificate" in description
        assert run_keygen("-l", key).split()[1] in description  # the fingerprint covers the application
        assert "ann" in description.split()


async def test_role_that_restricts_key_types_rejects_a_fido_key(ssh, role):
    await role(allowed_users="*", default_user="u", allowed_user_key_lengths={"ed25519": 0})
    await expect_rejection(ssh, "sk-ssh-ed25519@openssh.com is not allowed", public_key=FIDO)
