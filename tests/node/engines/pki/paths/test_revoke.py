"""Certificate revocation and CRL publication."""

import asyncio
from datetime import UTC, datetime, timedelta

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID
from structlog.testing import capture_logs
from support.harness.mounted import DirectIntent
from support.samples.pki import HIERARCHIES

from strongroom_node.engines.pki import records, revocation, run_periodic_work
from strongroom_node.engines.pki.crl_publisher import (
    PART_BYTES_MAX,
    WEEK_SECONDS,
    load_crl_manifest,
    publish_crl,
    put_pending_entry,
)
from strongroom_node.engines.pki.x509.crl_builder import encode_entry
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.transaction import Transaction

DAY = 86400


@pytest.fixture(params=HIERARCHIES)
def hierarchy(request):
    return request.param


@pytest.fixture
async def issue(ca_mount):
    """Return a function that issues a certificate and returns the response data."""
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})

    async def issue_certificate(name="a.example.com", **fields):
        return await ca_mount.body("update", "issue/r", {"common_name": name, **fields})

    return issue_certificate


async def read_revoked_serials(pki, path="crl"):
    """Fetch and verify a CRL, and return its serial numbers."""
    response = await pki.request("read", path)
    if response.stream is not None:
        raw = b"".join([chunk async for chunk in response.stream.pieces])
    else:
        raw = response.raw.body
    parsed = x509.load_der_x509_crl(raw)
    issuer = x509.load_der_x509_certificate((await pki.request("read", "ca")).raw.body)
    assert parsed.is_signature_valid(issuer.public_key())
    return {entry.serial_number for entry in parsed}


def parse_serial(data):
    return int(data["serial_number"].replace(":", ""), 16)


async def test_revoke_returns_after_the_crl_contains_the_entry(ca_mount, issue):
    assert await read_revoked_serials(ca_mount) == set()
    first, second = await issue(), await issue()
    revocation = await ca_mount.body("update", "revoke", {"serial_number": first["serial_number"]})
    assert revocation["state"] == "revoked"
    assert await read_revoked_serials(ca_mount) == {parse_serial(first)}
    ca_mount.clock.advance(5)
    assert await ca_mount.body("update", "revoke", {"serial_number": first["serial_number"]}) == revocation, (
        "revocation is idempotent"
    )
    await ca_mount.body("update", "revoke", {"serial_number": second["serial_number"].replace(":", "-").upper()})
    assert await read_revoked_serials(ca_mount) == {parse_serial(first), parse_serial(second)}
    stored = await ca_mount.body("read", f"cert/{first['serial_number']}")
    assert stored["revocation_time"] == revocation["revocation_time"]
    assert stored["authority_key_id"] == first["authority_key_id"]
    listed = await ca_mount.body("list", "certs/revoked")
    assert set(listed["keys"]) == {first["serial_number"], second["serial_number"]}


async def test_issuer_crl_is_served_as_json_pem_and_der(ca_mount):
    text = (await ca_mount.body("read", "issuer/default/crl"))["crl"]
    assert (await ca_mount.request("read", "issuer/default/crl/pem")).raw.body.decode() == text
    assert len(x509.load_der_x509_crl((await ca_mount.request("read", "issuer/default/crl/der")).raw.body)) == 0


async def test_empty_signed_delta_crl_is_served_while_delta_crls_are_disabled(ca_mount, issue):
    for _ in range(2):
        assert await read_revoked_serials(ca_mount, "crl/delta") == set()
        text = (await ca_mount.body("read", "issuer/default/crl/delta"))["crl"]
        assert (await ca_mount.body("read", "cert/delta-crl"))["certificate"] == text
        delta = x509.load_pem_x509_crl(text.encode())
        complete = x509.load_der_x509_crl((await ca_mount.request("read", "crl")).raw.body)
        base = delta.extensions.get_extension_for_class(x509.DeltaCRLIndicator).value.crl_number
        assert base == complete.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number
        assert (delta.issuer, delta.next_update_utc) == (complete.issuer, complete.next_update_utc)
        await ca_mount.request("update", "revoke", {"serial_number": (await issue())["serial_number"]})


async def test_concurrent_revocations_share_crl_rebuilds(ca_mount, issue):
    serials = [(await issue())["serial_number"] for _ in range(12)]
    before = load_crl_manifest(ca_mount.engine, get_ca_id(ca_mount)).number
    await asyncio.gather(*(ca_mount.request("update", "revoke", {"serial_number": serial}) for serial in serials))
    assert len(await read_revoked_serials(ca_mount)) == 12
    assert load_crl_manifest(ca_mount.engine, get_ca_id(ca_mount)).number - before < 12


async def test_interrupted_crl_rebuild_is_completed_later(ca_mount, issue, monkeypatch):
    """If a node crashes between the revocation and the rebuild, the next request or the periodic task rebuilds."""

    async def stop(*_):
        raise Unavailable("the node stopped")

    serials = [(await issue())["serial_number"] for _ in range(2)]
    listed = set()
    for serial in serials:
        with monkeypatch.context() as patched:
            patched.setattr(revocation, "publish_if_pending", stop)
            with pytest.raises(Unavailable):
                await ca_mount.request("update", "revoke", {"serial_number": serial})
        assert await read_revoked_serials(ca_mount) == listed
        if serial == serials[0]:
            await ca_mount.request("update", "revoke", {"serial_number": serial})
        else:
            await run_periodic_work(ca_mount.engine)
        listed.add(parse_serial({"serial_number": serial}))
        assert await read_revoked_serials(ca_mount) == listed


def get_ca_id(pki):
    return pki.engine.get_issuer(pki.engine.get_issuer_directory().default).ca_id


async def test_no_store_certificate_is_revoked_by_its_pem(ca_mount, issue):
    await ca_mount.request(
        "update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h", "no_store": True}
    )
    data = await issue()
    with pytest.raises(BadRequest, match="not found"):
        await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    await ca_mount.request("update", "revoke", {"certificate": data["certificate"]})
    assert await read_revoked_serials(ca_mount) == {parse_serial(data)}


async def test_revoke_rejects_invalid_or_foreign_certificates(ca_mount):
    root = (await ca_mount.body("read", "cert/ca"))["certificate"]
    await ca_mount.request("update", "roles/unstored", {"allow_any_name": True, "no_store": True, "key_type": "ec"})
    data = await ca_mount.body("update", "issue/unstored", {"common_name": "a.test", "ttl": "1h"})
    for fields, message in (
        ({}, "must be provided"),
        ({"serial_number": "1", "certificate": root}, "not both"),
        ({"serial_number": "xy"}, "not found"),
        ({"certificate": "short"}, "too short"),
        ({"certificate": "-----BEGIN CERTIFICATE-----\n" + "A" * 80 + "\n-----END CERTIFICATE-----"}, "cannot be read"),
        ({"certificate": root}, "to its own CRL"),
    ):
        with pytest.raises(BadRequest, match=message):
            await ca_mount.request("update", "revoke", fields)
    await ca_mount.request("delete", "root")
    await ca_mount.request("update", "root/generate/internal", {"common_name": "New", "key_type": "ec"})
    with pytest.raises(BadRequest, match="unable to verify signature"):
        await ca_mount.request("update", "revoke", {"certificate": data["certificate"]})


async def test_revoke_with_key_requires_the_matching_private_key(ca_mount, issue):
    first, second = await issue(), await issue()
    with pytest.raises(BadRequest, match="does not match"):
        await ca_mount.request(
            "update", "revoke-with-key", {"serial_number": first["serial_number"], "private_key": second["private_key"]}
        )
    with pytest.raises(BadRequest, match="Must have private key"):
        await ca_mount.request("update", "revoke-with-key", {"serial_number": first["serial_number"]})
    await ca_mount.request(
        "update", "revoke-with-key", {"serial_number": first["serial_number"], "private_key": first["private_key"]}
    )
    assert await read_revoked_serials(ca_mount) == {parse_serial(first)}


async def test_lease_revocation_revokes_only_an_unexpired_certificate(ca_mount, issue):
    await ca_mount.request(
        "update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h", "generate_lease": True}
    )
    response = await ca_mount.request("update", "issue/r", {"common_name": "a.test"})
    assert (response.secret.ttl, response.secret.renewable) == (DAY, False)
    (secret,) = ca_mount.kind.secrets
    lease = Request(Operation.REVOKE, "", secret_data=response.secret.internal)
    await secret.revoke(ca_mount.engine, lease)
    assert await read_revoked_serials(ca_mount) == {parse_serial(response.data)}
    later = await ca_mount.request("update", "issue/r", {"common_name": "a.test"})
    ca_mount.clock.advance(DAY + 1)
    await secret.revoke(ca_mount.engine, Request(Operation.REVOKE, "", secret_data=later.secret.internal))
    assert await read_revoked_serials(ca_mount) == {parse_serial(response.data)}, "the certificate had already expired"


async def test_the_lease_of_a_deleted_ca_can_be_revoked(ca_mount, issue):
    """`terraform destroy` deletes the CA first, and the unmount then revokes the leases."""
    await issue()
    await ca_mount.request("patch", "roles/r", {"generate_lease": True})
    response = await ca_mount.request("update", "issue/r", {"common_name": "a.test"})
    await ca_mount.request("delete", "root")
    (secret,) = ca_mount.kind.secrets
    with capture_logs() as logs:
        await secret.revoke(ca_mount.engine, Request(Operation.REVOKE, "", secret_data=response.secret.internal))
    assert [line["serial_number"] for line in logs] == [response.data["serial_number"]]


async def test_a_certificate_is_stored_with_its_lease_or_not_at_all(ca_mount, issue, monkeypatch):
    await issue()
    await ca_mount.request("patch", "roles/r", {"generate_lease": True})
    before = await ca_mount.body("list", "certs")

    async def fail(_intent, _data, _write=None):
        raise Unavailable("the token is gone")

    monkeypatch.setattr(DirectIntent, "issue_lease", fail)
    with pytest.raises(Unavailable):
        await ca_mount.request("update", "issue/r", {"common_name": "a.test"})
    assert await ca_mount.body("list", "certs") == before


async def test_revoked_entry_stays_on_one_more_crl_after_the_certificate_expires(ca_mount, issue):
    data = await issue()
    await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    ca_mount.clock.advance(WEEK_SECONDS + DAY)
    await ca_mount.request("read", "crl/rotate")
    assert await read_revoked_serials(ca_mount) == {parse_serial(data)}, "RFC 5280, section 3.3"
    await ca_mount.request("read", "crl/rotate")
    assert await read_revoked_serials(ca_mount) == set()
    assert not ca_mount.view.walk(f"list/{get_ca_id(ca_mount)}/part")


async def test_expired_certificate_is_revoked_only_with_allow_expired_cert_revocation(ca_mount, issue):
    data = await issue()
    ca_mount.clock.advance(DAY + 60)
    response = await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    assert response.data is None
    assert "already expired" in response.warnings[0]
    await ca_mount.request("update", "config/crl", {"allow_expired_cert_revocation": True})
    await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    assert await read_revoked_serials(ca_mount) == {parse_serial(data)}


async def test_revoked_certificates_that_expired_in_the_same_week_each_appear_on_a_crl(ca_mount, issue):
    """The first entry can be pruned once it is published, but the others have not appeared on any CRL yet."""
    certificates = [await issue() for _ in range(3)]
    await ca_mount.request("update", "config/crl", {"allow_expired_cert_revocation": True})
    ca_mount.clock.advance(WEEK_SECONDS + DAY)
    for certificate in certificates:
        await ca_mount.request("update", "revoke", {"serial_number": certificate["serial_number"]})
        assert parse_serial(certificate) in await read_revoked_serials(ca_mount)


async def test_delta_crl_lists_revocations_until_the_next_complete_crl(ca_mount, issue):
    settings = {"auto_rebuild": True, "enable_delta": True, "delta_rebuild_interval": "10m"}
    await ca_mount.request("update", "config/crl", settings)
    data = await issue()
    await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    assert await read_revoked_serials(ca_mount) == await read_revoked_serials(ca_mount, "crl/delta") == set()
    await run_periodic_work(ca_mount.engine)
    assert await read_revoked_serials(ca_mount, "crl/delta") == set(), "the rebuild interval has not passed"
    ca_mount.clock.advance(601)
    await run_periodic_work(ca_mount.engine)
    assert (await read_revoked_serials(ca_mount), await read_revoked_serials(ca_mount, "crl/delta")) == (
        set(),
        {parse_serial(data)},
    )
    delta = x509.load_der_x509_crl((await ca_mount.request("read", "crl/delta")).raw.body)
    complete = x509.load_der_x509_crl((await ca_mount.request("read", "crl")).raw.body)
    numbers = [item.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number for item in (complete, delta)]
    base = delta.extensions.get_extension_for_class(x509.DeltaCRLIndicator).value.crl_number
    assert base == numbers[0] < numbers[1]
    ca_mount.clock.advance(61 * 3600)
    await run_periodic_work(ca_mount.engine)
    assert (await read_revoked_serials(ca_mount), await read_revoked_serials(ca_mount, "crl/delta")) == (
        {parse_serial(data)},
        set(),
    )


async def test_crl_that_a_wrong_clock_dated_in_the_future_is_rebuilt_with_all_its_entries(ca_mount, issue):
    data = await issue()
    await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    ca_mount.clock.advance(2 * WEEK_SECONDS)
    await run_periodic_work(ca_mount.engine)
    ca_mount.clock.advance(-2 * WEEK_SECONDS)
    await run_periodic_work(ca_mount.engine)
    crl = x509.load_der_x509_crl((await ca_mount.request("read", "crl")).raw.body)
    assert crl.last_update_utc.timestamp() <= ca_mount.clock()
    assert await read_revoked_serials(ca_mount) == {parse_serial(data)}


async def test_crl_is_rebuilt_before_it_expires(ca_mount):
    first = load_crl_manifest(ca_mount.engine, get_ca_id(ca_mount))
    await run_periodic_work(ca_mount.engine)
    assert load_crl_manifest(ca_mount.engine, get_ca_id(ca_mount)) == first
    ca_mount.clock.advance(61 * 3600)
    await run_periodic_work(ca_mount.engine)
    assert load_crl_manifest(ca_mount.engine, get_ca_id(ca_mount)).number == first.number + 1


async def test_disabled_crl_is_empty_but_retains_revocations(ca_mount, issue):
    data = await issue()
    await ca_mount.request("update", "revoke", {"serial_number": data["serial_number"]})
    await ca_mount.request("update", "config/crl", {"disable": True})
    assert await read_revoked_serials(ca_mount) == set()
    other = await issue()
    await ca_mount.request("update", "revoke", {"serial_number": other["serial_number"]})
    await ca_mount.request("update", "config/crl", {"disable": False})
    assert await read_revoked_serials(ca_mount) == {parse_serial(data), parse_serial(other)}


async def test_large_crl_is_stored_in_parts_and_streamed(ca_mount, monkeypatch):
    from strongroom_node.engines.pki import crl_publisher
    from strongroom_node.engines.pki.paths import crl

    monkeypatch.setattr(crl_publisher, "PART_BYTES_MAX", 400)
    monkeypatch.setattr(crl_publisher, "PENDING_ENTRIES_MAX", 60)
    monkeypatch.setattr(crl, "IN_MEMORY_BYTES_MAX", 1000)
    name, now, all_serials = get_ca_id(ca_mount), int(ca_mount.clock()), set()
    for batch in range(3):
        with ca_mount.view.transaction() as tx:
            for index in range(50 + batch * 30):
                serial = 2**150 + batch * 1000 + index
                all_serials.add(serial)
                crl_publisher.put_pending_entry(
                    tx, name, now + index * DAY, f"{serial:040x}", encode_entry(serial, now, index % 2)
                )
        await tx.commit()
        await crl_publisher.publish_crl(ca_mount.engine, name)
        assert await read_revoked_serials(ca_mount) == all_serials
    assert len(load_crl_manifest(ca_mount.engine, name).parts) > 20


@pytest.mark.integration
async def test_crl_rebuild_with_entries_expiring_in_many_weeks_stays_within_the_transaction_size_limit(ca_mount):
    """A rebuild rewrites the last part of each week. Without a limit the transaction would always fail."""
    name, now, weeks = get_ca_id(ca_mount), int(ca_mount.clock()), range(140)
    full = encode_entry(2**150, now) * (PART_BYTES_MAX // len(encode_entry(2**150, now)))
    first = now // WEEK_SECONDS
    head = load_crl_manifest(ca_mount.engine, name)
    part_sizes = tuple((f"{first + week:08x}/0000", len(full)) for week in weeks)
    for week, (key, _) in zip(weeks, part_sizes, strict=True):
        with ca_mount.view.transaction() as tx:
            tx.put(f"list/{name}/part/{key}", full)
            put_pending_entry(tx, name, now + week * WEEK_SECONDS, f"{week:040x}", encode_entry(2**151 + week, now))
        await tx.commit()
    with ca_mount.view.transaction() as tx:
        tx.put(f"list/{name}/head", records.encode(msgspec.structs.replace(head, parts=part_sizes)))
    await tx.commit()
    await publish_crl(ca_mount.engine, name)
    assert not ca_mount.view.walk(f"list/{name}/new")
    assert sum(size for _, size in load_crl_manifest(ca_mount.engine, name).parts) > len(full) * len(weeks)


async def test_revoked_issuer_appears_on_the_parent_crl_and_cannot_issue(ca_mount, issue):
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    signed = await ca_mount.body("update", "root/sign-intermediate", {"csr": csr["csr"], "ttl": "300h"})
    imported = await ca_mount.body("update", "intermediate/set-signed", {"certificate": signed["certificate"]})
    (intermediate_id,) = imported["imported_issuers"]
    await ca_mount.request("update", f"issuer/{intermediate_id}/issue/r", {"common_name": "x.test"})
    response = await ca_mount.body("update", f"issuer/{intermediate_id}/revoke")
    assert response["revoked"] is True
    assert response == await ca_mount.body("read", f"issuer/{intermediate_id}")
    assert await read_revoked_serials(ca_mount) == {parse_serial(signed)}
    with pytest.raises(BadRequest, match="may not be used for issuing"):
        await ca_mount.request("update", f"issuer/{intermediate_id}/issue/r", {"common_name": "x.test"})
    assert (await ca_mount.body("read", f"issuer/{intermediate_id}"))["revoked"] is True


async def test_issuer_revocation_is_atomic(ca_mount, monkeypatch):
    """The node crashes after its first commit."""
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    signed = await ca_mount.body("update", "root/sign-intermediate", {"csr": csr["csr"], "ttl": "300h"})
    imported = await ca_mount.body("update", "intermediate/set-signed", {"certificate": signed["certificate"]})
    commit = Transaction.commit

    async def commit_and_stop(tx):
        await commit(tx)
        raise Unavailable("the node stopped")

    with monkeypatch.context() as patched:
        patched.setattr(Transaction, "commit", commit_and_stop)
        with pytest.raises(Unavailable):
            await ca_mount.request("update", f"issuer/{imported['imported_issuers'][0]}/revoke")
    await run_periodic_work(ca_mount.engine)
    assert await read_revoked_serials(ca_mount) == {parse_serial(signed)}


async def test_a_revoked_issuer_never_issues_again(ca_mount, issue):
    await ca_mount.request("update", "issuer/default/revoke")
    for operation, fields in (("update", {"issuer_name": "old"}), ("patch", {"usage": "issuing-certificates"})):
        with pytest.raises(BadRequest, match="revoked"):
            await ca_mount.request(operation, "issuer/default", fields)
    await ca_mount.request("update", "issuer/default", {"issuer_name": "old", "usage": "crl-signing,ocsp-signing"})
    with pytest.raises(BadRequest, match="issuing-certificates"):
        await issue()


@pytest.mark.parametrize("path", ["issue/r", "root/sign-intermediate"])
async def test_an_issuer_that_is_revoked_while_it_signs_issues_nothing(ca_mount, issue, monkeypatch, path):
    csr = await ca_mount.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    sign = ca_mount.engine.run_steps

    async def sign_late(*args):
        monkeypatch.undo()
        await ca_mount.request("update", "issuer/default/revoke")
        return await sign(*args)

    monkeypatch.setattr(ca_mount.engine, "run_steps", sign_late)
    with pytest.raises(BadRequest, match="revoked during the request"):
        await ca_mount.request("update", path, {"common_name": "a.test", "csr": csr["csr"]})


async def test_revoke_rejects_a_serial_number_already_revoked_under_another_ca(pki):
    """`revoke` must not report a revocation that OCSP and the CRL do not show."""
    now, leaves = datetime.fromtimestamp(pki.engine.now(), UTC), []
    for text in ("One", "Other"):
        key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
        builder = x509.CertificateBuilder(name, name, key.public_key(), 7, now - timedelta(1), now + timedelta(9))
        root = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        bundle = root.sign(key, SHA256()).public_bytes(Encoding.PEM) + private
        await pki.request("update", "issuers/import/bundle", {"pem_bundle": bundle.decode()})
        leaf = x509.CertificateBuilder(name, x509.Name([]), key.public_key(), 8, now - timedelta(1), now + timedelta(9))
        leaves.append(leaf.sign(key, SHA256()).public_bytes(Encoding.PEM).decode())
    assert (await pki.body("update", "revoke", {"certificate": leaves[0]}))["state"] == "revoked"
    with pytest.raises(BadRequest, match="same serial number"):
        await pki.request("update", "revoke", {"certificate": leaves[1]})


async def test_foreign_certificate_with_a_stored_serial_number_revokes_nothing(ca_mount, issue):
    issued = x509.load_pem_x509_certificate((await issue())["certificate"].encode())
    key = ec.generate_private_key(ec.SECP256R1())
    validity = (issued.not_valid_before_utc, issued.not_valid_after_utc)
    builder = x509.CertificateBuilder(issued.issuer, issued.subject, key.public_key(), issued.serial_number, *validity)
    certificate = builder.sign(key, SHA256()).public_bytes(Encoding.PEM).decode()
    private_key = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    for path in ("revoke", "revoke-with-key"):
        with pytest.raises(BadRequest, match="unable to verify signature"):
            await ca_mount.request("update", path, {"certificate": certificate, "private_key": private_key})
    assert await read_revoked_serials(ca_mount) == set()
