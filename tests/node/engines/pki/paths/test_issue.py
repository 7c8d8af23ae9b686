"""Issuing certificates and signing CSRs through roles."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_der_private_key, load_pem_private_key
from support.harness.node import running_node

from strongroom_node.engines.pki import issuance
from strongroom_node.engines.pki.inventory import build_index_keys, extract_indexed_names
from strongroom_node.engines.pki.paths import issue
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.x509 import csr as csr_parser
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.name_constraints import DNSConstraints
from strongroom_node.engines.pki.x509.signer import CASigner
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.parsing.encoding import decode_base64
from strongroom_node.sdk.path import Where
from strongroom_node.sdk.request import Operation, Request

ROLE = {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "ec", "ttl": "24h"}


@pytest.fixture
async def role(ca_mount):
    async def write(**fields):
        return await ca_mount.body("update", "roles/r", {**ROLE, **fields})

    await write()
    return write


def build_csr_pem(name="csr.example.com", names=(), extensions=(), key=None):
    builder = x509.CertificateSigningRequestBuilder().subject_name(
        x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    )
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    request = builder.sign(key or ec.generate_private_key(ec.SECP256R1()), SHA256())
    return request.public_bytes(Encoding.PEM).decode()


def load_certificate(data):
    return x509.load_pem_x509_certificate(data["certificate"].encode())


def list_sans(certificate, kind=x509.DNSName):
    return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(kind)


async def expect_rejection(pki, message, path="issue/r", **fields):
    with pytest.raises(BadRequest, match=message) as error:
        await pki.request("update", path, fields)
    return error.value.messages


async def test_name_outside_the_issuer_name_constraints_gets_a_warning(pki):
    root_fields = {"common_name": "Root", "key_type": "ec", "permitted_dns_domains": "example.com"}
    await pki.body("update", "root/generate/internal", root_fields)
    await pki.body("update", "roles/r", {"allow_any_name": True, "key_type": "ec"})
    for name, is_warned in (("www.Example.com", False), ("*.example.com", False), ("example.com.test", True)):
        for options in ({}, {"dry_run": True}):
            response = await pki.request("update", "issue/r", {"common_name": name, **options})
            assert any("name constraints" in warning for warning in response.warnings) is is_warned


def test_dns_constraints_match_permitted_and_excluded_subtrees():
    hosts = ["a.test", "x.a.test", "b.test", "ab.test"]
    assert DNSConstraints().find_violations(hosts) == []
    assert DNSConstraints(permitted=frozenset({"a.test"})).find_violations(hosts) == ["b.test", "ab.test"]
    assert DNSConstraints(permitted=frozenset({""}), excluded=frozenset({"b.test"})).find_violations(hosts) == [
        "b.test"
    ]


def test_dns_constraint_with_a_leading_dot_matches_only_subdomains():
    """The expected values are those of `openssl verify`."""
    hosts = ["a.test", "x.a.test", "*.a.test", "ba.test"]
    assert DNSConstraints(permitted=frozenset({".a.test"})).find_violations(hosts) == ["a.test", "ba.test"]
    assert DNSConstraints(excluded=frozenset({".a.test"})).find_violations(hosts) == ["x.a.test", "*.a.test"]


async def test_concurrent_requests_run_each_issuance_step_as_a_batch(ca_mount, role, monkeypatch):
    """Batching lowers the cost per request; see `BatchScheduler`."""
    steps = []
    for owner, name in (
        (keypair, "generate_key"),
        (csr_parser, "verify_signature"),
        (issuance, "evaluate_request"),
        (CASigner, "sign"),
    ):

        def record(*args, name=name, work=getattr(owner, name), **kwargs):
            steps.append(name)
            return work(*args, **kwargs)

        monkeypatch.setattr(owner, name, record)
    for path, fields, expected in (
        ("issue/r", {"common_name": "a.example.com"}, ("evaluate_request", "generate_key", "sign")),
        ("sign/r", {"csr": build_csr_pem()}, ("verify_signature", "evaluate_request", "sign")),
    ):
        steps.clear()
        await asyncio.gather(*(ca_mount.request("update", path, fields) for _ in range(3)))
        assert steps == [name for name in expected for _ in range(3)]


async def test_issuer_revoked_during_key_generation_signs_nothing(ca_mount, role, monkeypatch):
    """This must also hold with `no_store`, where no transaction rechecks the issuer."""
    await role(no_store=True)
    generate = issue.generate_private_key

    async def revoke_then_generate(*args):
        await ca_mount.request("update", "issuer/default/revoke")
        return await generate(*args)

    monkeypatch.setattr(issue, "generate_private_key", revoke_then_generate)
    await expect_rejection(ca_mount, "may not be used for issuing-certificates", common_name="a.example.com")


async def test_dry_run_reports_an_unresolvable_aia_url_template(ca_mount, role):
    urls = {"enable_templating": True, "ocsp_servers": "{{cluster_path}}/ocsp"}
    await ca_mount.request("update", "config/urls", urls)
    for options in ({}, {"dry_run": True}):
        await expect_rejection(ca_mount, "see config/cluster", common_name="a.example.com", **options)


def build_raw_extension(number, value):
    return x509.UnrecognizedExtension(x509.ObjectIdentifier(number), bytes.fromhex(value)), False


@pytest.mark.parametrize("path", ["sign/r", "sign-verbatim", "root/sign-intermediate"])
async def test_unknown_csr_extension_is_copied_verbatim_or_dropped(ca_mount, role, path):
    tls_feature = build_raw_extension("1.3.6.1.5.5.7.1.24", "3003020101")
    fields = {"csr": build_csr_pem(extensions=[tls_feature]), "ttl": "1h", "use_csr_values": True, "format": "der"}
    issued = decode_base64((await ca_mount.body("update", path, fields))["certificate"])
    copied = ParsedCertificate(issued).extensions.get(tls_feature[0].oid)
    assert (copied and copied.value) == (None if path == "sign/r" else tls_feature[0].value)


@pytest.mark.parametrize("path", ["sign-verbatim", "sign-verbatim/r", "root/sign-intermediate"])
async def test_unparsable_certificate_is_not_issued(ca_mount, role, path):
    await role(no_store=True)
    csr_pem = build_csr_pem(extensions=[build_raw_extension("2.5.29.37", "3003020101")])
    await expect_rejection(ca_mount, "not valid in a certificate", path, csr=csr_pem, use_csr_values=True, ttl="1h")
    assert len((await ca_mount.body("list", "certs/"))["keys"]) == 1, "the root"


async def test_issue_returns_a_matching_key_certificate_and_chain(ca_mount, role):
    issued = await ca_mount.body("update", "issue/r", {"common_name": "a.example.com", "ip_sans": "10.0.0.1"})
    certificate, key = load_certificate(issued), load_pem_private_key(issued["private_key"].encode(), None)
    assert certificate.public_key() == key.public_key()
    assert (list_sans(certificate), [str(item) for item in list_sans(certificate, x509.IPAddress)]) == (
        ["a.example.com"],
        ["10.0.0.1"],
    )
    issuer = x509.load_pem_x509_certificate(issued["issuing_ca"].encode())
    certificate.verify_directly_issued_by(issuer)
    assert issued["ca_chain"] == [issued["issuing_ca"]]
    assert issued["expiration"] == int(ca_mount.clock()) + 24 * 3600
    assert certificate.serial_number.bit_length() <= 159
    minute, second = divmod(int(ca_mount.clock()), 60)
    time_prefix = minute << 8 | second
    assert certificate.serial_number >> 120 == time_prefix, "serial numbers sort by issue time"


async def test_issue_supports_pem_bundle_der_and_removing_roots(ca_mount, role):
    fields = {"common_name": "a.example.com"}
    bundle = await ca_mount.body("update", "issue/r", {**fields, "format": "pem_bundle", "private_key_format": "pkcs8"})
    assert bundle["certificate"].count("BEGIN CERTIFICATE") == 2
    assert bundle["certificate"].startswith("-----BEGIN PRIVATE KEY")
    der = await ca_mount.body("update", "issue/r", {**fields, "format": "der"})
    certificate = x509.load_der_x509_certificate(decode_base64(der["certificate"]))
    key = load_der_private_key(decode_base64(der["private_key"]), None)
    assert key.public_key() == certificate.public_key()
    bare = await ca_mount.body("update", "issue/r", {**fields, "remove_roots_from_chain": True})
    assert "ca_chain" not in bare


async def test_issuance_error_names_the_violated_role_rule(ca_mount, role):
    assert await expect_rejection(ca_mount, "not allowed by this role", common_name="example.com") == (
        "common name example.com not allowed by this role",
        "allow_bare_domains: example.com is a bare allowed domain, and the role has allow_bare_domains=false",
    )
    await expect_rejection(ca_mount, "unknown role: none", "issue/none", common_name="a.example.com")


async def test_dry_run_reports_whether_the_certificate_would_be_issued_and_stores_nothing(ca_mount, role):
    before = await ca_mount.body("list", "certs")
    data = await ca_mount.body(
        "update", "issue/r", {"common_name": "evil.com", "ip_sans": "x", "ttl": "9000h", "dry_run": True}
    )
    assert data["would_issue"] is False
    assert [rejection["rule"].partition(":")[0] for rejection in data["refusals"]] == ["allowed_domains"] * 2 + [
        "ip_sans"
    ] + ["leaf_not_after_behavior"]
    data = await ca_mount.body("update", "issue/r", {"common_name": "a.example.com", "dry_run": True})
    assert (data["would_issue"], data["hosts"], data["refusals"]) == (True, ["a.example.com"], [])
    assert "private_key" not in data
    assert await ca_mount.body("list", "certs") == before


async def test_sign_accepts_only_names_that_the_role_allows(ca_mount, role):
    text = build_csr_pem(names=[x509.DNSName("alt.example.com")])
    signed = await ca_mount.body("update", "sign/r", {"csr": text})
    assert list_sans(load_certificate(signed)) == ["alt.example.com", "csr.example.com"]
    assert "private_key" not in signed
    await expect_rejection(ca_mount, "evil.com not allowed", "sign/r", csr=build_csr_pem("evil.com"))
    await expect_rejection(
        ca_mount, "evil.com not allowed", "sign/r", csr=build_csr_pem(names=[x509.DNSName("evil.com")])
    )
    await role(use_csr_common_name=False, use_csr_sans=False)
    signed = await ca_mount.body("update", "sign/r", {"csr": build_csr_pem("evil.com"), "common_name": "b.example.com"})
    assert list_sans(load_certificate(signed)) == ["b.example.com"]
    assert load_certificate(signed).subject.rfc4514_string() == "CN=b.example.com"


async def test_csr_extensions_cannot_request_ca_privileges(ca_mount, role):
    """Extensions in a CSR must not produce a certificate that can sign certificates or CRLs."""
    extensions = [
        (x509.BasicConstraints(ca=True, path_length=None), True),
        (x509.NameConstraints([x509.DNSName("com")], None), True),
        (x509.ExtendedKeyUsage([x509.OID_CODE_SIGNING]), False),
    ]
    text = build_csr_pem(extensions=extensions)
    signed = load_certificate(await ca_mount.body("update", "sign/r", {"csr": text}))
    verbatim = load_certificate(await ca_mount.body("update", "sign-verbatim", {"csr": text, "ttl": "1h"}))
    for certificate in (signed, verbatim):
        kinds = {type(extension.value) for extension in certificate.extensions}
        assert not kinds & {x509.BasicConstraints, x509.NameConstraints}
    usage = signed.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert x509.OID_CODE_SIGNING not in usage
    assert list(verbatim.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == [x509.OID_CODE_SIGNING]


async def test_csr_with_an_invalid_signature_or_encoding_is_rejected(ca_mount, role):
    lines = build_csr_pem().splitlines()
    raw = bytearray(decode_base64("".join(lines[1:-1])))
    raw[-1] ^= 1
    await expect_rejection(
        ca_mount,
        "request signature invalid|could not be parsed",
        "sign/r",
        csr=encode_pem("CERTIFICATE REQUEST", bytes(raw)),
    )
    await expect_rejection(ca_mount, "is empty", "sign/r")
    await expect_rejection(ca_mount, "no data", "sign/r", csr="nonsense")
    await expect_rejection(ca_mount, "limit of 65536", "sign/r", csr="x" * 70_000)


@pytest.mark.guarantee(label="G42")
async def test_issuer_ref_in_the_body_does_not_override_the_role(ca_mount, role):
    other = await ca_mount.body("update", "root/generate/internal", {"common_name": "Other", "key_type": "ec"})
    fields = {"common_name": "a.example.com", "issuer_ref": other["issuer_id"]}
    issued = await ca_mount.body("update", "issue/r", fields)
    assert load_certificate(issued).issuer.rfc4514_string() == "CN=Test Root"
    issued = await ca_mount.body("update", f"issuer/{other['issuer_id']}/issue/r", fields)
    assert load_certificate(issued).issuer.rfc4514_string() == "CN=Other"


async def test_no_store_issuance_opens_no_transaction(ca_mount, role):
    """A standby can serve such a request, whereas opening a transaction forwards it to the active node."""
    assert ca_mount.table.match("issue/r", "update")[0].where is Where.ANY_NODE
    await role(no_store=True)

    def standby():
        raise AssertionError("a transaction was opened")

    ca_mount.engine.view = type(
        "View", (), {"get_cached": ca_mount.view.get_cached, "transaction": staticmethod(standby)}
    )()
    assert await ca_mount.body("update", "issue/r", {"common_name": "a.example.com"})


async def test_templated_aia_urls_appear_in_certificates(ca_mount, role):
    await ca_mount.request(
        "update", "config/cluster", {"path": "https://x.org/v1/pki", "aia_path": "http://x.org/v1/pki"}
    )
    urls = {
        "issuing_certificates": "{{cluster_aia_path}}/issuer/{{issuer_id}}/der",
        "crl_distribution_points": "{{cluster_aia_path}}/issuer/{{issuer_id}}/crl/der",
        "ocsp_servers": "{{cluster_path}}/ocsp",
        "enable_templating": True,
    }
    await ca_mount.request("update", "config/urls", urls)
    certificate = load_certificate(await ca_mount.body("update", "issue/r", {"common_name": "a.example.com"}))
    issuer = (await ca_mount.body("read", "config/issuers"))["default"]
    access = certificate.extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    assert [item.access_location.value for item in access] == [
        "https://x.org/v1/pki/ocsp",
        f"http://x.org/v1/pki/issuer/{issuer}/der",
    ]
    for wrong in ("no url", "https://", "{{nothing}}", "http://x y/"):
        await expect_rejection(ca_mount, "invalid URL", "config/urls", ocsp_servers=[wrong])


async def test_index_keys_written_at_issuance_match_the_parsed_certificate(ca_mount):
    """Issuance indexes the names without parsing the certificate, but tidy parses it to delete the index keys."""
    await ca_mount.request("update", "roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    before = set(ca_mount.view.walk("name"))
    names = {"alt_names": "B.example.com,*.c.example.com,x@example.com", "ip_sans": "10.0.0.1,2001:DB8:0:0::1"}
    issued = await ca_mount.body("update", "issue/any", {"common_name": "A.example.com", **names})
    certificate = x509.load_pem_x509_certificate(issued["certificate"].encode())
    serial = issued["serial_number"].replace(":", "")
    keys = {
        key.removeprefix("name/")
        for key in build_index_keys(0, serial, extract_indexed_names(ParsedCertificate(encode_der(certificate))))
        if key.startswith("name/")
    }
    assert set(ca_mount.view.walk("name")) - before == keys
    assert len(keys) == 5


@pytest.mark.integration
async def test_rsa_issuer_rejects_unsupported_signature_bits(pki):
    await pki.request("update", "root/generate/internal", {"common_name": "RSA", "ttl": "700h"})
    sent = {"csr": build_csr_pem(), "ttl": "1h", "signature_bits": 100}
    for path in ("sign-verbatim", "root/sign-intermediate"):
        await expect_rejection(pki, "unsupported hash signature algorithm: 100", path, **sent)
    await pki.request("update", "roles/r", {**ROLE, "signature_bits": 100})
    await expect_rejection(pki, "unsupported hash", common_name="a.example.com")


@pytest.mark.guarantee(label="G42")
async def test_role_in_the_body_of_sign_verbatim_needs_permission_on_the_sign_verbatim_path_of_that_role():
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=a.test"))
    csr = builder.sign(ec.generate_private_key(ec.SECP256R1()), SHA256()).public_bytes(Encoding.PEM).decode()
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "pki/root/generate/internal", common_name="Root", key_type="ec")
        for name in ("web", "web2"):
            await node.request("update", f"pki/roles/{name}", ttl="1h")
        rules = (f'path "pki/sign-verbatim{suffix}" {{ capabilities = ["update"] }}' for suffix in ("", "/web"))
        await node.policy("signer", "\n".join(rules))
        request = ("update", "pki/sign-verbatim", await node.token("signer"))
        assert (await node.request(*request, csr=csr, role="web")).data["certificate"]
        assert isinstance(await node.expect_error(*request, csr=csr, role="web2"), PermissionDenied)


async def test_sign_self_issued_rejects_a_leaf_and_an_intermediate(ca_mount):
    key = ec.generate_private_key(ec.SECP256R1())
    subject, other = (x509.Name.from_rfc4514_string(name) for name in ("CN=a", "CN=b"))
    now = datetime.fromtimestamp(ca_mount.clock(), UTC)
    for issuer, is_ca, message in ((subject, False, "not a CA certificate"), (other, True, "not self-issued")):
        builder = x509.CertificateBuilder(issuer, subject, key.public_key(), 1, now, now + timedelta(1))
        certificate = builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True).sign(key, SHA256())
        with pytest.raises(BadRequest, match=message):
            await ca_mount.request(
                "update", "root/sign-self-issued", {"certificate": certificate.public_bytes(Encoding.PEM).decode()}
            )


def test_sign_verbatim_uses_the_max_ttl_and_issuer_of_the_role_in_its_path():
    request = Request(Operation.UPDATE, "pki/sign-verbatim/r")
    role = issue.build_verbatim_role(request, Role(max_ttl=60, issuer_ref="second", generate_lease=True))
    assert (role.max_ttl, role.issuer_ref, role.generate_lease) == (60, "second", True)


@pytest.mark.parametrize(
    ("allow_backdating", "bound", "expected"),
    [(True, "permit", True), (False, "permit", False), (True, "duration", False), (True, "forbid", False)],
)
def test_sign_verbatim_allows_backdating_only_if_the_role_in_the_path_allows_it(allow_backdating, bound, expected):
    role = Role(allow_backdating=allow_backdating, not_before_bound=bound)
    request = Request(Operation.UPDATE, "pki/sign-verbatim/r")
    assert issue.build_verbatim_role(request, role).allow_backdating is expected


@pytest.mark.guarantee(label="G42")
@pytest.mark.parametrize("kind", ["root", "intermediate", "keys"])
async def test_body_cannot_export_a_key_that_the_path_keeps_internal(kind):
    fields = {"common_name": "CA", "key_type": "ec", "exported": "exported"}
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        assert "private_key" not in (await node.request("update", f"pki/{kind}/generate/internal", **fields)).data
        assert "private_key" in (await node.request("update", f"pki/{kind}/generate/exported", **fields)).data


@pytest.mark.parametrize("prefix", ["", "issuer/default/"])
@pytest.mark.parametrize("action", ["issue", "sign", "sign-verbatim"])
async def test_not_after_beyond_the_roles_max_ttl_needs_an_explicit_permit(ca_mount, prefix, action):
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "max_ttl": "1h"})
    role = await ca_mount.body("read", "roles/r")
    assert role["not_after_bound"] == "max-ttl-limited"
    assert "allow_not_after_beyond_max_ttl" not in role
    not_after = ca_mount.engine.now() + 3700
    fields = {"common_name": "a.test", "csr": build_csr_pem(), "not_after": format_timestamp(not_after)}
    await ca_mount.request("update", "roles/r", role)  # as the UI does
    await expect_rejection(ca_mount, "not_after_bound=permit", f"{prefix}{action}/r", **fields)
    await ca_mount.request("update", "roles/r", role | {"not_after_bound": "permit"})
    await ca_mount.request("update", "roles/r", await ca_mount.body("read", "roles/r"))
    await ca_mount.request("patch", "roles/r", {"ttl": "1m"})
    assert (await ca_mount.body("update", f"{prefix}{action}/r", fields))["expiration"] == not_after
    for bound in ("max-ttl-limited", format_timestamp(not_after)):
        await ca_mount.request("patch", "roles/r", {"not_after_bound": bound})
        await expect_rejection(ca_mount, "not_after_bound=permit", f"{prefix}{action}/r", **fields)


@pytest.mark.parametrize(
    ("usage", "oid"),
    [
        ("MicrosoftKernelCodeSigning", "1.3.6.1.4.1.311.61.1.1"),
        ("MicrosoftCommercialCodeSigning", "1.3.6.1.4.1.311.2.1.22"),
    ],
)
async def test_microsofts_code_signing_usages_are_known(ca_mount, usage, oid):
    data = await ca_mount.body("update", "sign-verbatim", {"csr": build_csr_pem(), "ext_key_usage": usage, "ttl": "1h"})
    extensions = x509.load_pem_x509_certificate(data["certificate"].encode()).extensions
    assert list(extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == [x509.ObjectIdentifier(oid)]


async def test_sign_verbatim_rejects_usages_that_are_all_unknown(ca_mount):
    await expect_rejection(ca_mount, "allow every usage", "sign-verbatim", csr=build_csr_pem(), key_usage="Other")
