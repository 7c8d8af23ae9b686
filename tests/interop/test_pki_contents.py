"""Send the same random requests to Vault and to this engine, and compare the certificates byte for byte.

The generators leave out the differences in `docs/reference/engines/pki.md`. Another seed: STRONGROOM_PKI_SEED.
"""

import json
import os
import time
from collections import Counter
from ipaddress import ip_address
from random import Random

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtensionOID, NameOID
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.samples.csrs import build_csr
from support.samples.lax_der import CA_VARIANTS, CSR_VARIANTS, build_ca, build_lax_csr
from support.samples.pki import create_issuer, set_up_mount
from support.servers.conda import find_program
from support.servers.server import running_dev
from support.suites.pki_peer import NAMES, Peer, pick_some, random_request, random_role

from strongroom_node.engines.pki import ENGINE
from strongroom_node.sdk.errors import RequestError

pytestmark = pytest.mark.interop

SEED = int(os.environ.get("STRONGROOM_PKI_SEED", "1"))
CERTIFICATES = 500
REQUESTS_PER_ROLE = 5
COMPARED_EXTENSIONS = (
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
    ExtensionOID.KEY_USAGE,
    ExtensionOID.EXTENDED_KEY_USAGE,
    ExtensionOID.BASIC_CONSTRAINTS,
    ExtensionOID.NAME_CONSTRAINTS,
    ExtensionOID.CERTIFICATE_POLICIES,
)

EDGE_NAMES = [name for name in NAMES if not name.endswith(".") and "_" not in name]
PLAIN_NAMES = ["a.example.com", "Z.example.com", "b.a.example.com", "*.example.com", "ann@a.example.com", "localhost"]
SUBJECT_VALUES = ["B", "A", "aa", "Shop, Inc.", "R&D", "Zürich", "a_b"]
USAGES = ["DigitalSignature", "ContentCommitment", "keyencipherment", "DataEncipherment", "KeyAgreement", "CRLSign"]
EXTENDED_USAGES = ["ServerAuth", "clientauth", "OCSPSigning", "TimeStamping", "IPSECUser", "Any", "EmailProtection"]
CONSTRAINTS = {
    "dns_domains": ["example.com", ".a.example.com", "Other.org"],
    "ip_ranges": ["10.1.2.3/8", "2001:db8::/32", "0.0.0.0/0"],
    "email_addresses": ["example.com", ".example.com", "ann@example.com"],
    "uri_domains": ["example.com", ".example.com"],
}
OPENBAO_ONLY = ("allowed_ip_sans_cidr", "not_after_bound", "not_before_bound", "not_before", "allow_token_displayname")
ALLOW_ALL = {
    "allow_any_name": True,
    **dict.fromkeys(("allowed_uri_sans", "allowed_other_sans", "allowed_serial_numbers", "allowed_user_ids"), "*"),
}


def without(fields, names):
    return {name: value for name, value in fields.items() if name not in names}


def random_subject(random):
    fields = ("organization", "ou", "locality", "province", "street_address", "postal_code")
    return {
        "country": pick_some(random, ["DE", "AT"]),
        **{name: pick_some(random, SUBJECT_VALUES, 3) for name in fields},
    }


def random_usages(random):
    return {
        "key_usage": pick_some(random, USAGES, 3),
        "ext_key_usage": pick_some(random, EXTENDED_USAGES, 3),
        "ext_key_usage_oids": pick_some(random, ["1.2.3.4", "1.2.3"]),
    }


def random_full_role(random):
    role = without(random_role(random), OPENBAO_ONLY) | (ALLOW_ALL if random.random() < 0.6 else {})
    flags = ("server_flag", "client_flag", "code_signing_flag", "basic_constraints_valid_for_non_ca")
    role |= {name: random.random() < 0.5 for name in flags}
    role |= random_subject(random) if random.random() < 0.7 else {}
    role |= random_usages(random) if random.random() < 0.7 else {}
    return role | {
        "key_type": "ec",
        "not_before_duration": random.choice([0, 30, 3600]),
        "policy_identifiers": pick_some(random, ["1.2.3.5", "2.23.140.1.2.1"]),
        "serial_number_source": random.choice(["json", "json-csr"]),
    }


def random_csr(random, names, extensions=()):
    sans = [x509.RFC822Name(name) if "@" in name else x509.DNSName(name) for name in pick_some(random, PLAIN_NAMES, 3)]
    sans += pick_some(
        random, [x509.IPAddress(ip_address("10.0.0.1")), x509.UniformResourceIdentifier("spiffe://x/y")], 1
    )
    sans += pick_some(random, [x509.RegisteredID(x509.ObjectIdentifier("1.2.3.4.5.5"))], 1)
    attributes = pick_some(random, [(NameOID.ORGANIZATION_NAME, "CSR"), (NameOID.SERIAL_NUMBER, "77")])
    attributes += pick_some(random, [(NameOID.USER_ID, "ann")], 1)
    # A subject that has only the attributes that the CA would write keeps its encoding here; this one has another.
    attributes.append((NameOID.TITLE, "T"))
    extensions = pick_some(random, [x509.ExtendedKeyUsage([x509.OID_CODE_SIGNING]), *extensions], 3)
    return build_csr(random.choice(names), sans, attributes=dict(attributes), extensions=extensions)


def random_validity(random):
    not_after = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86_400))
    return random.choice([{"ttl": "30m"}, {"ttl": "3h"}, {"ttl": "9000h"}, {"not_after": not_after}])


def random_leaf_request(random):
    names = EDGE_NAMES if random.random() < 0.3 else PLAIN_NAMES
    request = without(random_request(random, names, names), (*OPENBAO_ONLY, "key_type", "ttl", "not_after"))
    request |= random_validity(random) if random.random() < 0.4 else {}
    request["other_sans"] = request.get("other_sans", [])[:1]  # Vault writes several in random order
    if random.random() < 0.3:
        request["ip_sans"] = pick_some(random, ["::ffff:10.1.2.3", "10.0.0.1", "2001:DB8::1"])
    if random.random() < 0.3:
        request["uri_sans"] = pick_some(
            random, ["spiffe://x/y", "urn:a:b", "http://[::1]/", "http://[::1", "http://a:b/"]
        )
    path = random.choice(["issue/r", "issue/r", "sign/r", "sign-verbatim/r"])
    if path == "sign/r":
        request["csr"] = random_csr(random, names)
    elif path == "sign-verbatim/r":
        extensions = [x509.BasicConstraints(ca=False, path_length=None), x509.KeyUsage(True, *[False] * 8)]
        request = without(request, ("other_sans",)) | {"csr": random_csr(random, PLAIN_NAMES, extensions)}
        request |= random_usages(random) if random.random() < 0.5 else {}
    return path, request


def random_ca_request(random):
    request = {"common_name": random.choice(["Issuing CA", "ca", "ca.example.com", "my_ca"]), **random_subject(random)}
    request |= random_validity(random) | {"key_usage": pick_some(random, ["DigitalSignature", "CertSign", "CRLSign"])}
    request |= {"alt_names": ",".join(pick_some(random, PLAIN_NAMES)), "exclude_cn_from_sans": random.random() < 0.3}
    request |= {"not_before_duration": random.choice([30, 600]), "serial_number": random.choice(["", "12"])}
    path = random.choice(["root/sign-intermediate"] * 8 + ["root/generate/internal", "intermediate/generate/internal"])
    if path == "intermediate/generate/internal":
        return path, request | {"key_type": "ec", "add_basic_constraints": random.random() < 0.5}
    request |= random.choice([{}, {"max_path_length": -1}, {"max_path_length": 0}, {"max_path_length": 3}])
    if path == "root/sign-intermediate" and random.random() < 0.4:
        extensions = [x509.NameConstraints([x509.DNSName("example.com")], [x509.DNSName("x.example.com")])]
        extensions.append(x509.KeyUsage(True, *[False] * 4, True, *[False] * 3))
        return path, request | {"use_csr_values": True, "csr": random_csr(random, ["CA", "ca.test"], extensions)}
    for kind in pick_some(random, ["permitted", "excluded"]):
        request |= {f"{kind}_{suffix}": pick_some(random, values) for suffix, values in CONSTRAINTS.items()}
    if path == "root/generate/internal":
        return path, request | {"key_type": "ec"}
    return path, request | {"csr": random_csr(random, ["CA"]), "enforce_leaf_not_after_behavior": random.random() < 0.3}


def summarize(data, *, is_verbatim):
    """Return the encoded subject and extensions of a response, and its validity period.

    A subject that comes from a CSR is compared as a string, because Vault changes its string types.
    """
    if "csr" in data:
        signed, validity = x509.load_pem_x509_csr(data["csr"].encode()), ()
    else:
        signed = x509.load_pem_x509_certificate(data["certificate"].encode())
        validity = signed.not_valid_before_utc.timestamp(), signed.not_valid_after_utc.timestamp()
    extensions = {
        each.oid.dotted_string: (each.critical, each.value.public_bytes())
        for each in signed.extensions
        if each.oid in COMPARED_EXTENSIONS
    }
    subject = signed.subject.rfc4514_string() if is_verbatim else signed.subject.public_bytes()
    return {"subject": subject, **extensions}, validity


@pytest.fixture(scope="module")
def vault():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, binary=find_program("vault", "vault")) as server:
        yield Peer(server)


class Pair:
    """One mount in Vault and one here."""

    def __init__(self, vault, mount, ours):
        self.vault, self.mount, self.ours = vault, mount, ours

    async def write_to_vault(self, path, fields):
        data, error = self.vault.write(f"{self.mount}/{path}", fields)
        assert error is None
        return data

    async def write(self, path, fields):
        """Return the data or error of both, and the seconds by which their clocks may have differed."""
        started = self.ours.clock.now = time.time()
        theirs = self.vault.write(f"{self.mount}/{path}", fields)
        elapsed = time.time() - started
        try:
            return theirs, (await self.ours.body("update", path, fields), None), elapsed + 1
        except RequestError as error:
            return theirs, (None, error.messages[0]), elapsed + 1


@pytest.fixture
async def pair(vault):
    mount, clock = f"pki-{time.monotonic_ns()}", FakeClock(time.time())
    assert vault.write(f"sys/mounts/{mount}", {"type": "pki"})[1] is None
    store = await open_memory(clock)
    ours = build_mount("pki", max_lease_ttl=768 * 3600)  # Vault's default, which here limits a root only if it is set
    yield Pair(vault, mount, Mounted(store, ENGINE, ours, clock))
    await store.close()


@pytest.mark.parametrize("hierarchy", ["root", "intermediate"])
async def test_certificates_equal_those_of_vault(pair, hierarchy):
    await set_up_mount(pair.ours, hierarchy)
    # Vault rejects a certificate that is valid before its issuer.
    await create_issuer(
        lambda path, fields: pair.write_to_vault(path, fields | {"not_before_duration": "2h"}), hierarchy
    )
    setup_seconds = time.time() - pair.ours.clock()  # by which the expiries of the two issuers may differ
    random, issued, differences = Random(f"{SEED} {hierarchy}"), Counter(), []
    while issued.total() < CERTIFICATES and len(differences) < 20:
        role = random_full_role(random)
        await pair.write_to_vault("roles/r", role)
        await pair.ours.request("update", "roles/r", role | {"not_after_bound": "permit"})  # as Vault behaves
        for _ in range(REQUESTS_PER_ROLE):
            path, request = (random_ca_request if random.random() < 0.2 else random_leaf_request)(random)
            (theirs, their_error), (ours, our_error), seconds = await pair.write(path, request)
            if theirs is None or ours is None:
                is_equal, theirs, ours = theirs is ours, their_error, our_error
            else:
                issued[path] += 1
                is_verbatim = path == "sign-verbatim/r" or "use_csr_values" in request
                theirs, ours = (summarize(data, is_verbatim=is_verbatim) for data in (theirs, ours))
                is_equal = theirs[0] == ours[0] and theirs[1] == pytest.approx(ours[1], abs=seconds + setup_seconds)
            if not is_equal:
                differences.append({"vault": repr(theirs), "ours": repr(ours), "path": path, **request, "role": role})
    assert not differences, f"seed {SEED}: " + "\n".join(map(json.dumps, differences))
    assert len(issued) == 6, "every path was compared"


async def test_vault_accepts_the_unusual_encodings_that_our_tests_use(pair):
    """This proves the fixtures of `tests/node/engines/pki/x509/test_certificate.py` right."""
    await create_issuer(pair.write_to_vault, "root")
    errors = {}
    for label, variant in CSR_VARIANTS.items():
        fields = {"csr": build_lax_csr(**variant), "ttl": "1h"}
        errors[f"CSR: {label}"] = pair.vault.write(f"{pair.mount}/sign-verbatim", fields)[1]
    for number, (label, variant) in enumerate(CA_VARIANTS.items()):
        mount = f"{pair.mount}-{number}"  # Vault limits the issuers of one mount that share a name and a key
        pair.vault.write(f"sys/mounts/{mount}", {"type": "pki"})
        fields = {"pem_bundle": build_ca(**variant)}
        errors[f"CA: {label}"] = pair.vault.write(f"{mount}/issuers/import/cert", fields)[1]
    assert {label: error for label, error in errors.items() if error} == {}
