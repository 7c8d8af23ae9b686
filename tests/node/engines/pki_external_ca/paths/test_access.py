"""Who may order, read and revoke which names, and which secrets no response has."""

import asyncio
import re

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.fakes.public_ca.zone import TSIG_SECRET, ZONE
from support.harness.namespaces import create_namespaces, run_due_work
from support.samples.certificates import subject

from strongroom_node.engines.pki_external_ca import ENGINE, names
from strongroom_node.engines.pki_external_ca.paths import orders
from strongroom_node.sdk.acme.keys import generate_key
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests
from strongroom_node.sdk.path import Exposure

ORDER_REQUESTS = [
    ("read", "status"),
    ("read", "challenge"),
    ("update", "fulfilled-challenge"),
    ("read", "fetch-cert"),
    ("update", "revoke"),
]
CHALLENGE = {"identifier": f"ann.{ZONE}", "challenge_type": "dns-01"}


def build_csr(common_name, *alternative_names, key=None):
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject(common_name))
    if alternative_names:
        general_names = [x509.DNSName(name) if isinstance(name, str) else name for name in alternative_names]
        builder = builder.add_extension(x509.SubjectAlternativeName(general_names), critical=False)
    return builder.sign(key or generate_key("ec-256"), hashes.SHA256()).public_bytes(Encoding.PEM).decode()


async def log_in(node, name):
    """Return the token of an entity that may use, but not change, the role `web`."""
    await node.policy("user", 'path "public/role/web/*" { capabilities = ["read", "update", "list"] }')
    await node.request("update", "auth/token/roles/people", allowed_entity_aliases="*")
    response = await node.request("update", "auth/token/create/people", entity_alias=name, policies="user", ttl="700h")
    await node.request("update", f"identity/entity/id/{response.auth.entity_id}", name=name)
    return response.auth.client_token


@pytest.fixture
async def anns_order(mount):
    await mount.call("update", "role/web", allowed_domains=f"{{{{identity.entity.name}}}}.{ZONE}", auto_renew=True)
    token = await log_in(mount.node, "ann")
    return token, (await mount.order(f"ann.{ZONE}", token=token))["order_id"]


@pytest.mark.parametrize(
    ("domains", "options", "name", "is_allowed"),
    [
        (ZONE, "bare_domains", ZONE.upper() + ".", True),
        (ZONE, "bare_domains", NAME, False),
        (ZONE, "subdomains", f"a.{NAME}", True),
        (ZONE, "subdomains", f"bücher.{ZONE}", True),
        (ZONE, "subdomains", ZONE, False),
        (ZONE, "subdomains", f"not{ZONE}", False),
        (ZONE, "subdomains", f"{ZONE}.other.test", False),
        (ZONE, "subdomains", f"*.{ZONE}", False),
        (ZONE, "wildcards", f"*.{ZONE}", False),
        (ZONE, "subdomains,wildcards", f"*.{ZONE}", True),
        (f"*.{ZONE}", "bare_domains,wildcards", f"*.{ZONE}", True),
        (f"*.{ZONE}", "bare_domains,subdomains", NAME, False),
        (f"w*.{ZONE}", "globs", NAME, True),
        (f"w*.{ZONE}", "globs", f"mail.{ZONE}", False),
        (ZONE, "", ZONE, False),
        ("", "bare_domains,subdomains,globs", ZONE, False),
    ],
)
@pytest.mark.guarantee(label="G72")
async def test_role_decides_about_a_name_before_any_outbound_request(mount, domains, options, name, is_allowed):
    await mount.call("update", "role/web", allowed_domains=domains, allowed_domain_options=options)
    mount.ca.requests.clear()
    if is_allowed:
        assert (await mount.order(name))["order_status"] == "completed"
        return
    with pytest.raises(BadRequest, match="is not allowed by this role"):
        await mount.order(name)
    await mount.run(60)
    assert (mount.ca.requests, await mount.find("list", "lookup/orders")) == ([], None)


@pytest.mark.parametrize(
    "name",
    ["", "*", "a b.test", "a..test", "w*.test", "*.*.test", "a_b.test", "10.0.0.1", "a@b.test", "a\n.test", "é" * 300],
)
def test_text_that_is_no_dns_name_is_rejected(name):
    with pytest.raises(BadRequest, match="is not a DNS name"):
        names.normalize_name(name)


def break_signature(pem):
    der = x509.load_pem_x509_csr(pem.encode()).public_bytes(Encoding.DER)
    return encode_pem("CERTIFICATE REQUEST", der[:-1] + bytes([der[-1] ^ 1]))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"identifiers": [NAME, "other.test"]}, "other.test is not allowed"),
        ({"csr": build_csr("other.test", NAME)}, "other.test is not allowed"),
        ({"csr": build_csr(NAME, NAME, "other.test")}, "other.test is not allowed"),
        ({"csr": build_csr(NAME, x509.UniformResourceIdentifier(NAME))}, "a SAN that is not a DNS name"),
        ({"csr": build_csr("")}, "1 to 100 DNS names"),
        ({"csr": build_csr("", *(f"h{number}.{ZONE}" for number in range(101)))}, "1 to 100 DNS names"),
        ({"csr": break_signature(build_csr(NAME))}, "signature"),
        ({"csr": "text"}, "not a certificate signing request"),
        ({"csr": build_csr(NAME), "identifiers": NAME}, "either identifiers or csr"),
        ({}, "either identifiers or csr"),
    ],
    ids=range(10),
)
async def test_order_with_a_forbidden_or_invalid_part_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.call("update", "role/web/new-order", **fields)


def test_csr_whose_exponent_is_slow_to_verify_is_rejected():
    key = generate_key("rsa-2048")
    assert names.parse_csr(build_csr(NAME, key=key))[1] == (NAME,)
    numbers = key.private_numbers()
    p, q, exponent = numbers.p, numbers.q, 2**61 - 1
    d = pow(exponent, -1, (p - 1) * (q - 1))
    public_numbers = rsa.RSAPublicNumbers(exponent, p * q)
    key = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), numbers.iqmp, public_numbers).private_key()
    with pytest.raises(BadRequest, match="signature"):
        names.parse_csr(build_csr(NAME, key=key))


async def test_csr_as_windows_saves_it_gets_a_certificate_without_a_key_or_a_cache_entry(mount):
    csr = "\ufeff" + build_csr(NAME, NAME).replace("CERTIFICATE", "NEW CERTIFICATE").replace("\n", "\r\n")
    status = await mount.order(csr=csr)
    assert "private_key" not in await mount.call("read", f"role/web/order/{status['order_id']}/fetch-cert")
    with pytest.raises(NotFound):
        await mount.read_cached()


@pytest.mark.parametrize(("operation", "action"), ORDER_REQUESTS)
async def test_order_is_found_only_under_its_own_role(mount, operation, action):
    order_id = (await mount.order(f"ann.{ZONE}"))["order_id"]
    await mount.call("update", "role/other", **ROLE_FIELDS)
    for role in ("other", "missing"):
        with pytest.raises(NotFound):
            await mount.call(operation, f"role/{role}/order/{order_id}/{action}", **CHALLENGE)
    with pytest.raises(NotFound):
        await mount.call(operation, f"role/web/order/missing/{action}", **CHALLENGE)
    with pytest.raises(NotFound):
        await mount.call("read", "role/other/cached", identifiers=f"ann.{ZONE}")
    assert await mount.call(operation, f"role/web/order/{order_id}/{action}", **CHALLENGE)


@pytest.mark.parametrize(("operation", "action"), ORDER_REQUESTS)
@pytest.mark.guarantee(label="G72")
async def test_templated_role_checks_the_current_caller_of_an_order(mount, anns_order, operation, action):
    token, order_id = anns_order
    path = f"role/web/order/{order_id}/{action}"
    with pytest.raises(PermissionDenied):
        await mount.call(operation, path, await log_in(mount.node, "bob"), **CHALLENGE)
    assert mount.ca.revoked == {}
    assert await mount.call(operation, path, token, **CHALLENGE)


async def test_templated_role_checks_the_current_caller_of_other_paths(mount, anns_order):
    token, _ = anns_order
    other_token = await log_in(mount.node, "bob")
    for path in ("cached", "new-order", "stop-renewal"):
        with pytest.raises((BadRequest, PermissionDenied), match=r"not allow"):
            await mount.call(
                "read" if path == "cached" else "update", f"role/web/{path}", other_token, identifiers=f"ann.{ZONE}"
            )
    assert await mount.read_cached(f"ann.{ZONE}", token=token)
    mount.zone.secondary_values = {}
    order_id = (await mount.order(f"www.ann.{ZONE}", token=token))["order_id"]
    assert await mount.call("list", "role/web/active-orders", token) == {"keys": [order_id]}
    assert await mount.find("list", "role/web/active-orders", other_token) is None


async def test_administrator_of_a_templated_role_may_revoke_but_not_read_a_key(mount, anns_order):
    _, order_id = anns_order
    with pytest.raises(PermissionDenied):
        await mount.call("read", f"role/web/order/{order_id}/fetch-cert")
    assert (await mount.call("update", f"role/web/order/{order_id}/revoke"))["revoked"]


async def test_entity_name_cannot_widen_a_glob(mount, anns_order):
    await mount.call("update", "role/web", allowed_domain_options="globs,bare_domains")
    with pytest.raises(BadRequest, match="not allowed"):
        await mount.read_cached(f"ann.{ZONE}", token=await log_in(mount.node, "a*"))


@pytest.mark.parametrize(
    ("operation", "fields", "count"),
    [("read", {}, 2), ("update", {"disabled": True}, 1), ("delete", {}, 1), ("rename", {"name": "anna"}, 1)],
)
async def test_renewal_checks_the_ordering_entity(mount, anns_order, operation, fields, count):
    entity_id = (await mount.node.request("read", "identity/entity/name/ann")).data["id"]
    await mount.node.request(operation.replace("rename", "update"), f"identity/entity/id/{entity_id}", **fields)
    await mount.run(61 * DAY)
    assert len(mount.ca.orders) == count


async def test_only_the_two_certificate_paths_return_a_key_and_none_a_credential(mount):
    aws_fields = {"identifiers": "aws.test", "access_key_id": "AKIA1", "secret_access_key": "aws-secret"}
    responses = {"write": await mount.call("update", "config/dns/aws-route53/zone", **aws_fields)}
    status = await mount.order()
    for path in ENGINE.paths:
        name = "main" if "account" in path.pattern else "zone" if "dns" in path.pattern else "web"
        target = path.pattern.format(name=name, order_id=status["order_id"], serial=status["serial_number"])
        fields = {"identifiers": NAME, "identifier": NAME, "challenge_type": "dns-01"}
        for operation in ("read", "list"):
            if getattr(path, operation):
                responses[path.pattern] = await mount.find(operation, target, **fields)
    texts = {pattern: msgspec.json.encode(data).decode() for pattern, data in responses.items()}
    assert not re.search(f"{TSIG_SECRET}|aws-secret", str(texts))
    with_keys = {pattern for pattern, text in texts.items() if re.search(r'PRIVATE KEY|"(private_)?key"', text)}
    assert with_keys == {path.pattern for path in ENGINE.paths if path.read_exposure is Exposure.CERTIFICATE}
    assert with_keys == {"role/{name}/cached", "role/{name}/order/{order_id}/fetch-cert"}


@pytest.mark.parametrize(
    ("provider", "field", "value"),
    [
        ("rfc2136", "nameserver", "ns.other.test"),
        ("aws-route53", "access_key_id", "AKIA2"),
        ("aws-route53", "hosted_zone_id", "Z2"),
        ("aws-route53", "region", "cn-north-1"),
        ("aws-route53", "assume_role_arn", "arn:aws:iam::1:role/other"),
    ],
)
async def test_new_destination_needs_the_credential_again(mount, provider, field, value):
    await mount.call(
        "update", "config/dns/aws-route53/zone", identifiers=ZONE, access_key_id="AKIA1", secret_access_key="secret"
    )
    secret = "tsig_secret" if provider == "rfc2136" else "secret_access_key"
    with pytest.raises(BadRequest, match=f"{field} has changed: provide {secret} again"):
        await mount.call("update", f"config/dns/{provider}/zone", **{field: value})
    assert (await mount.call("update", f"config/dns/{provider}/zone", **{field: value, secret: "bmV3"}))[field] == value


@pytest.fixture
async def tenant(mount):
    """Configure the mount `a/public`, in a namespace."""
    await create_namespaces(mount.node, "a")
    await mount.node.request("update", "a/sys/mounts/public", type="pki-external-ca")
    await mount.node.request("update", "a/public/config/acme-account/main", directory_url=mount.ca.directory_url)
    await mount.node.request("update", "a/public/config/dns/rfc2136/zone", **mount.zone.provider_fields)
    await mount.node.request("update", "a/public/role/web", **ROLE_FIELDS, auto_renew=True)


@pytest.mark.parametrize("provider", ["rfc2136", "aws-route53"])
async def test_tenant_cannot_use_the_nodes_identity(mount, tenant, provider):
    fields = {"identifiers": ZONE, "nameserver": "127.0.0.1:1"}
    with pytest.raises(BadRequest, match="only the root namespace"):
        await mount.node.request("update", f"a/public/config/dns/{provider}/own", **fields)
    await mount.call("update", f"config/dns/{provider}/own", **fields)


@pytest.mark.integration
async def test_certificate_is_ordered_and_renewed_in_a_namespace(mount, tenant):
    await mount.node.request("update", "a/public/role/web/new-order", identifiers=NAME)
    for seconds in (20, 20, 61 * DAY, 20, 20, 20):
        await run_due_work(mount.node, seconds)
    assert len(mount.ca.certificates) == 2
    assert (await mount.node.request("read", "a/public/role/web/cached", identifiers=NAME)).data["private_key"]


async def test_open_orders_are_limited_per_role_and_namespace(mount, tenant, monkeypatch):
    monkeypatch.setattr(orders, "OPEN_ORDERS_PER_ROLE_MAX", 2)
    monkeypatch.setattr(orders, "OPEN_ORDERS_PER_NAMESPACE_MAX", 3)
    await mount.node.request("update", "sys/mounts/second", type="pki-external-ca")
    await mount.node.request("update", "second/config/acme-account/main", directory_url=mount.ca.directory_url)
    await mount.node.request("update", "second/role/web", **ROLE_FIELDS)
    mount.zone.secondary_values = {}
    for prefix, message in (("public", "the role has 2"), ("second", "the namespace has 3"), ("a/public", "the role")):
        for _ in range(1 if prefix == "second" else 2):
            await mount.node.request("update", f"{prefix}/role/web/new-order", identifiers=NAME)
        with pytest.raises(TooManyRequests, match=message):
            await mount.node.request("update", f"{prefix}/role/web/new-order", identifiers=NAME)
    mount.node.time += DAY
    await mount.run(30)
    assert (await mount.order())["order_status"] == "vault-challenge-propagating"


async def test_limit_holds_for_concurrent_orders_and_is_checked_before_a_key_is_generated(mount, monkeypatch):
    async def generate_slowly(work, *arguments):
        await barrier.wait()
        return work(*arguments)

    barrier = asyncio.Barrier(2)
    monkeypatch.setattr(orders, "OPEN_ORDERS_PER_ROLE_MAX", 1)
    monkeypatch.setattr(mount.engine.system, "run_long", generate_slowly)
    requests = [mount.call("update", "role/web/new-order", identifiers=NAME) for _ in range(2)]
    assert {type(result) for result in await asyncio.gather(*requests, return_exceptions=True)} == {
        dict,
        TooManyRequests,
    }
    monkeypatch.setattr(mount.engine.system, "run_long", None)
    with pytest.raises(TooManyRequests):
        await mount.order()


async def test_stored_orders_and_sets_of_names_are_limited(mount, monkeypatch):
    monkeypatch.setattr(orders, "SERIES_PER_ROLE_MAX", 1)
    monkeypatch.setattr(orders, "STORED_ORDERS_MAX", 2)
    await mount.order()
    with pytest.raises(BadRequest, match="1 sets of names"):
        await mount.order(ZONE)
    await mount.order()
    with pytest.raises(BadRequest, match="2 orders per mount"):
        await mount.order()
