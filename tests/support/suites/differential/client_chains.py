"""Client certificates, each with the certificates of a `cert` role and the result of its login in Vault 2.0."""

from functools import partial
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from support.samples.certificates import SERVER, Issued, SampleCA, build_unknown_extension

DNS, URI, EMAIL = x509.DNSName, x509.UniformResourceIdentifier, x509.RFC822Name
KEY_TYPES = {
    "P-256": partial(ec.generate_private_key, ec.SECP256R1()),
    "P-224": partial(ec.generate_private_key, ec.SECP224R1()),
    "Ed25519": ed25519.Ed25519PrivateKey.generate,
}
NO_MATCH = "failed to match all constraints for this login certificate"
EXPIRED = "x509: certificate has expired or is not yet valid"
WRONG_USAGE = "x509: certificate specifies an incompatible key usage"
WRONG_NAME = "x509: a root or intermediate certificate is not authorized to sign for this name"


class LoginCase(NamedTuple):
    """`error` is a part of the message, or empty if the login succeeds. The role allows common names `ann*`."""

    trusted: Issued
    client: Issued
    error: str = ""


def build_login_cases(key_type, now=1_700_000_000.0):
    """Return the cases by name, for CAs with one of `KEY_TYPES`."""

    def create_ca(name="Root", parent=None, *critical_extensions, **options):
        extensions = [(extension, True) for extension in critical_extensions]
        return SampleCA(name, parent, now, KEY_TYPES[key_type](), extensions=extensions, **options)

    root, plain_root = create_ca(), SampleCA(now=now)
    middle = create_ca("Middle", root, path_length=0)
    client = root.issue()
    client_as_ca = SampleCA("ann", root, now, key=client.key)
    client_as_ca.certificate = client.certificate
    expired_root = create_ca(days=-1)
    unknown = build_unknown_extension("1.2.3.4", "x", critical=True)
    policy = x509.CertificatePolicies([x509.PolicyInformation(x509.ObjectIdentifier("1.2.3.4"), None)])
    strict = create_ca("Strict", root, policy, x509.PolicyConstraints(0, None))
    return {
        "root": LoginCase(root, client),
        "Ed25519 client": LoginCase(root, root.issue(key=KEY_TYPES["Ed25519"]())),
        "sent intermediate": LoginCase(root, middle.issue()),
        "trusted intermediate": LoginCase(middle, middle.issue()),
        "root of another type": LoginCase(plain_root, create_ca("Middle", plain_root).issue()),
        "version 1 client": LoginCase(root, root.issue_version_1()),
        "inhibited anyPolicy": LoginCase(root, create_ca("Middle", root, x509.InhibitAnyPolicy(0)).issue()),
        "required policy": LoginCase(strict, strict.issue(extensions=[(policy, False)])),
        "missing policy": LoginCase(root, strict.issue(), "x509: no valid chains built"),
        "other common name": LoginCase(root, root.issue("bob"), NO_MATCH),
        "unknown CA": LoginCase(root, create_ca("Other").issue(), NO_MATCH),
        "forged CA": LoginCase(root, create_ca().issue(), NO_MATCH),
        "forged intermediate": LoginCase(root, create_ca("Middle", create_ca()).issue(), NO_MATCH),
        "forged self-signed": LoginCase(create_ca("ann"), SampleCA("ann", now=now), NO_MATCH),
        "other than the pinned": LoginCase(client, root.issue(), NO_MATCH),
        "client as CA": LoginCase(root, client_as_ca.issue("anna"), NO_MATCH),
        "pinned client as CA": LoginCase(client, client_as_ca.issue("anna"), NO_MATCH),
        "expired": LoginCase(root, root.issue(days=-1), EXPIRED),
        "expired root": LoginCase(expired_root, expired_root.issue(), EXPIRED),
        "expired intermediate": LoginCase(root, create_ca("Middle", root, days=-1).issue(), EXPIRED),
        "path length": LoginCase(root, create_ca("Below", middle).issue(), "x509: too many intermediates"),
        "server": LoginCase(root, root.issue(usages=[SERVER]), WRONG_USAGE),
        "CA for servers": LoginCase(root, create_ca("Web", root, x509.ExtendedKeyUsage([SERVER])).issue(), WRONG_USAGE),
        "unknown extension": LoginCase(root, root.issue(extensions=[unknown]), "x509: unhandled critical extension"),
        **_build_constraint_cases(create_ca),
    }


def _build_constraint_cases(create_ca):
    cases = {}
    for permitted, excluded, name, error in (
        ([DNS(".a.test")], None, DNS("x.a.test"), ""),
        ([DNS(".a.test")], None, DNS("xa.test"), WRONG_NAME),
        ([DNS("a.test")], None, DNS("x_y.a.test"), ""),
        ([DNS("a.test")], None, DNS("b.test"), WRONG_NAME),
        ([DNS("a.test")], None, EMAIL("ann@b.test"), ""),
        ([URI("a.test")], None, URI("spiffe://a.test/x"), ""),
        ([URI(".a.test")], None, URI("spiffe://x.a.test/x"), ""),
        ([URI("a.test")], None, URI("spiffe://b.test/a.test"), WRONG_NAME),
        ([URI("a.test")], None, URI("https://a.test:x@b.test/"), WRONG_NAME),
        ([URI("a.test")], None, URI("spiffe://b.test/@a.test"), WRONG_NAME),
        ([URI(".a.test")], None, URI("spiffe://b.test?.a.test"), WRONG_NAME),
        ([URI(".a.test")], None, URI("spiffe://b.test/x.a.test:1"), WRONG_NAME),
        ([EMAIL(".a.test")], None, EMAIL("ann@x.a.test"), ""),
        (None, [URI("a.test")], URI("spiffe://xa.test/x"), ""),
        (None, [URI("a.test")], URI("spiffe://a.test/x"), WRONG_NAME),
        (None, [URI("a.test")], URI("spiffe://x.a.test/x"), WRONG_NAME),
        (None, [EMAIL(".a.test")], EMAIL("ann@x.a.test"), WRONG_NAME),
        (None, [DNS("x.a.test")], DNS("*.a.test"), WRONG_NAME),
    ):
        root = create_ca("Root", None, x509.NameConstraints(permitted, excluded))
        rule = f"only {permitted[0].value}" if permitted else f"not {excluded[0].value}"
        cases[f"{rule}: {name.value}"] = LoginCase(root, root.issue("ann.lee", names=[name]), error)
    return cases
