"""Constraints, key usages, subject and validity of CA certificates, and what the body of a request may select."""

from ipaddress import ip_network

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import padding
from support.harness.node import running_node
from support.samples.certificates import SampleCA
from support.samples.csrs import build_csr, extension_of, load_issued

from strongroom_node.sdk.errors import BadRequest, PermissionDenied

CA = {"common_name": "Test CA", "key_type": "ec", "ttl": "100h"}
CONSTRAINT_FIELDS = {
    "permitted_dns_domains": "shop.test,.b.test",
    "permitted_ip_ranges": "10.1.2.3/8,2001:db8::/32",
    "permitted_email_addresses": "shop.test",
    "permitted_uri_domains": ".shop.test",
    "excluded_dns_domains": "prod.shop.test",
    "excluded_ip_ranges": "10.1.0.0/16",
    "excluded_email_addresses": "boss@shop.test",
    "excluded_uri_domains": "vault.shop.test",
}
DNS, EMAIL, URI = x509.DNSName, x509.RFC822Name, x509.UniformResourceIdentifier


def parse_network(text):
    return x509.IPAddress(ip_network(text))


CONSTRAINTS = x509.NameConstraints(
    [
        *(DNS("shop.test"), DNS(".b.test"), parse_network("10.0.0.0/8"), parse_network("2001:db8::/32")),
        *(EMAIL("shop.test"), URI(".shop.test")),
    ],
    [DNS("prod.shop.test"), parse_network("10.1.0.0/16"), EMAIL("boss@shop.test"), URI("vault.shop.test")],
)


async def sign(pki, csr=None, **fields):
    return await pki.request("update", "root/sign-intermediate", {"csr": csr or build_csr("Below"), **fields})


@pytest.mark.parametrize(
    "path",
    [
        "root/generate/internal",
        "root/rotate/exported",
        "issuers/generate/root/existing",
        "root/sign-intermediate",
        "issuer/default/sign-intermediate",
    ],
)
async def test_every_name_constraint_field_is_honoured(ca_mount, path):
    response = await ca_mount.request("update", path, {**CA, **CONSTRAINT_FIELDS, "csr": build_csr()})
    extension = load_issued(response).extensions.get_extension_for_class(x509.NameConstraints)
    assert (extension.critical, extension.value) == (True, CONSTRAINTS)


@pytest.mark.parametrize("path", ["intermediate/generate/internal", "intermediate/cross-sign"])
async def test_use_csr_values_copies_the_constraints_of_a_csr_to_the_certificate(ca_mount, path):
    fields = {**CA, **CONSTRAINT_FIELDS, "max_path_length": 2, "key_usage": "DigitalSignature,CertSign"}
    csr = (await ca_mount.body("update", path, fields))["csr"]
    assert x509.load_pem_x509_csr(csr.encode()).is_signature_valid
    certificate = load_issued(await sign(ca_mount, csr, use_csr_values=True, max_path_length=5))
    assert extension_of(certificate, x509.NameConstraints) == CONSTRAINTS
    assert extension_of(certificate, x509.BasicConstraints).path_length == 2
    usage = extension_of(certificate, x509.KeyUsage)
    assert (usage.digital_signature, usage.key_cert_sign, usage.crl_sign) == (True, True, False)
    assert any("were not copied" in warning for warning in (await sign(ca_mount, csr)).warnings)


async def test_name_constraints_of_the_request_and_of_the_csr_both_apply(ca_mount):
    csr = build_csr(extensions=[CONSTRAINTS])
    fields = {"permitted_dns_domains": "a.shop.test,test.example,b.test", "permitted_ip_ranges": "0.0.0.0/0"}
    fields |= {"permitted_email_addresses": "ann@shop.test,ann@a.shop.test", "excluded_dns_domains": "x.b.test"}
    combined = extension_of(load_issued(await sign(ca_mount, csr, use_csr_values=True, **fields)), type(CONSTRAINTS))
    assert set(combined.permitted_subtrees) == {
        *(DNS("a.shop.test"), DNS(".b.test"), parse_network("10.0.0.0/8"), EMAIL("ann@shop.test"), URI(".shop.test"))
    }
    assert set(combined.excluded_subtrees) == {DNS("x.b.test"), *CONSTRAINTS.excluded_subtrees}
    for disjoint in ({"permitted_dns_domains": "myshop.test"}, {"permitted_ip_ranges": "11.0.0.0/8"}):
        with pytest.raises(BadRequest, match="do not overlap"):
            await sign(ca_mount, csr, use_csr_values=True, **disjoint)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("permitted_ip_ranges", "10.0.0.1"),
        ("excluded_ip_ranges", "10.0.0.0/33"),
        ("excluded_dns_domains", "a..test"),
        ("excluded_dns_domains", "bücher.test"),
        ("permitted_email_addresses", "a b@shop.test"),
        ("permitted_uri_domains", "10.0.0.1"),
    ],
)
async def test_invalid_name_constraint_is_rejected_with_an_error_that_names_the_field(pki, field, value):
    with pytest.raises(BadRequest, match=f"invalid {field} value"):
        await pki.request("update", "root/generate/internal", {**CA, field: value})


async def test_max_path_length_must_be_less_than_that_of_the_issuer(pki):
    await pki.request("update", "root/generate/internal", {**CA, "max_path_length": 2})
    for length in (-1, 2, 5):
        with pytest.raises(BadRequest, match=f"max_path_length {length} is not allowed"):
            await sign(pki, max_path_length=length)
    for fields, expected in (({}, 1), ({"max_path_length": 1}, 1), ({"max_path_length": 0}, 0)):
        assert extension_of(load_issued(await sign(pki, **fields)), x509.BasicConstraints).path_length == expected


async def test_an_intermediate_expires_with_its_issuer_at_the_latest(pki):
    root = await pki.body("update", "root/generate/internal", CA)
    assert (await sign(pki, ttl="200h")).data["expiration"] == root["expiration"]
    with pytest.raises(BadRequest, match="beyond the expiration"):
        await sign(pki, ttl="200h", enforce_leaf_not_after_behavior=True)
    await pki.request("patch", "issuer/default", {"leaf_not_after_behavior": "permit"})
    assert (await sign(pki, ttl="200h", enforce_leaf_not_after_behavior=True)).data["expiration"] > root["expiration"]
    await pki.request("patch", "issuer/default", {"leaf_not_after_behavior": "always_enforce_err"})
    with pytest.raises(BadRequest, match="beyond the expiration"):
        await sign(pki, ttl="200h")


async def test_skid_sets_the_key_identifier_and_cross_signing_keeps_it(ca_mount):
    certificate = load_issued(await sign(ca_mount, skid="01:02-03 04"))
    assert extension_of(certificate, x509.SubjectKeyIdentifier).digest == b"\1\2\3\4"
    with pytest.raises(BadRequest, match="SKID"):
        await sign(ca_mount, skid="xy")
    csr = (await ca_mount.body("update", "intermediate/cross-sign", {"common_name": "Test Root"}))["csr"]
    root = (await sign(ca_mount, csr, skid="0506", **CONSTRAINT_FIELDS)).data["certificate"]
    crossed = load_issued(await ca_mount.request("update", "root/sign-self-issued", {"certificate": root}))
    assert extension_of(crossed, x509.SubjectKeyIdentifier).digest == b"\5\6"
    assert extension_of(crossed, x509.NameConstraints) == CONSTRAINTS


@pytest.mark.integration
async def test_root_is_generated_with_the_requested_key_usage_and_pss(pki):
    fields = {"common_name": "my_root", "use_pss": True, "key_usage": ["DigitalSignature", "Typo"]}
    response = await pki.request("update", "root/generate/internal", fields)
    root = load_issued(response)
    assert isinstance(root.signature_algorithm_parameters, padding.PSS)
    assert extension_of(root, x509.KeyUsage) == x509.KeyUsage(True, *[False] * 4, True, True, False, False)
    assert extension_of(root, x509.SubjectAlternativeName) is None
    assert 'unknown key_usage "Typo" was ignored' in response.warnings


async def test_a_renewed_ca_keeps_its_subject_byte_for_byte(pki):
    existing = SampleCA("Existing CA")  # a UTF8String, as earlier releases wrote it
    await pki.request("update", "config/ca", {"pem_bundle": f"{existing.pem}\n{existing.key_pem}"})
    expected, fields = existing.certificate.subject.public_bytes(), {"common_name": "Existing CA", "ttl": "1h"}
    assert load_issued(await pki.request("update", "root/generate/existing", fields)).subject.public_bytes() == expected
    csr = (await pki.body("update", "intermediate/generate/existing", fields))["csr"]
    await pki.request("delete", "root")
    other = load_issued(await pki.request("update", "root/generate/internal", {**CA, **fields}))
    assert other.subject.public_bytes() != expected
    assert load_issued(await sign(pki, csr, **fields)).subject.public_bytes() == expected


@pytest.mark.parametrize("exported", ["exported", "internal"])
async def test_cross_sign_always_uses_the_existing_key(ca_mount, exported):
    keys = (await ca_mount.body("list", "keys"))["keys"]
    data = await ca_mount.body("update", "intermediate/cross-sign", {**CA, "exported": exported})
    assert (set(data), [data["key_id"]]) == ({"csr", "key_id"}, keys)
    assert (await ca_mount.body("list", "keys"))["keys"] == keys


async def test_sign_verbatim_with_a_role_in_the_body_needs_permission_on_the_path_with_that_role():
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "pki/root/generate/internal", **CA)
        await node.request("update", "pki/roles/short", max_ttl="1m")
        await node.request("update", "pki/roles/unrecorded", no_store=True)
        rules = (f'path "pki/sign-verbatim{suffix}" {{ capabilities = ["update"] }}' for suffix in ("", "/short"))
        await node.policy("signer", "\n".join(rules))
        token, fields = await node.token("signer"), {"csr": build_csr(), "ttl": "1h"}
        response = await node.request("update", "pki/sign-verbatim", token, role="short", **fields)
        assert response.data["expiration"] == node.now() + 60
        with pytest.raises(PermissionDenied, match="sign-verbatim/unrecorded"):
            await node.request("update", "pki/sign-verbatim", token, role="unrecorded", **fields)


@pytest.mark.parametrize("path", ["root/sign-intermediate", "root/sign-self-issued", "sign-verbatim"])
async def test_issuer_ref_in_the_body_requires_access_to_the_signing_path_of_that_issuer(path):
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        for name in ("first", "second"):
            root = await node.request(
                "update", "pki/root/generate/internal", **CA | {"common_name": name}, issuer_name=name
            )
        rule = 'path "pki/%s" { capabilities = ["update", "sudo"] }'
        await node.policy("default-issuer", rule % path)
        await node.policy("second-issuer", rule % f"issuer/second/{path.removeprefix('root/')}")
        restricted, allowed = await node.token("default-issuer"), await node.token("default-issuer", "second-issuer")
        fields = {"csr": build_csr(), "certificate": root.data["certificate"], "ttl": "1h"}
        for token, issuer in ((restricted, "first"), (allowed, "second"), ("root", "second")):
            response = await node.request("update", f"pki/{path}", token, issuer_ref=issuer, **fields)
            assert load_issued(response).issuer.rfc4514_string() == f"CN={issuer}"
        with pytest.raises(PermissionDenied, match="issuer_ref in the request body"):
            await node.request("update", f"pki/{path}", restricted, issuer_ref="second", **fields)
