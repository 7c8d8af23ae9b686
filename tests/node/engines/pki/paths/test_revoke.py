"""Certificates that are taken back, and the lists that say so."""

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
from support.harness.mounted import MadeHere
from support.samples.pki import HIERARCHIES

from strongroom_node.engines.pki import records, run_periodic_work
from strongroom_node.engines.pki.crl_publisher import (
    PART_BYTES_MAX,
    WEEK_SECONDS,
    load_crl_head,
    publish_crl,
    put_pending_entry,
)
from strongroom_node.engines.pki.paths import revoke
from strongroom_node.engines.pki.x509.crl_builder import encode_entry
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.transaction import Transaction

DAY = 86400


@pytest.fixture(params=HIERARCHIES)
def hierarchy(request):
    return request.param


@pytest.fixture
async def issue(authority):
    """Issue a certificate; the answer."""
    await authority.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})

    async def issued(name="a.example.com", **fields):
        return await authority.body("update", "issue/r", {"common_name": name, **fields})

    return issued


async def revoked(pki, path="crl"):
    """What the list says: the serial numbers on it."""
    response = await pki.request("read", path)
    if response.stream is not None:
        raw = b"".join([piece async for piece in response.stream.pieces])
    else:
        raw = response.raw.body
    found = x509.load_der_x509_crl(raw)
    issuer = x509.load_der_x509_certificate((await pki.request("read", "ca")).raw.body)
    assert found.is_signature_valid(issuer.public_key())
    return {each.serial_number for each in found}


def number(answer):
    return int(answer["serial_number"].replace(":", ""), 16)


async def test_the_answer_waits_for_a_list_with_the_entry(authority, issue):
    assert await revoked(authority) == set()
    one, other = await issue(), await issue()
    told = await authority.body("update", "revoke", {"serial_number": one["serial_number"]})
    assert told["state"] == "revoked"
    assert await revoked(authority) == {number(one)}
    authority.clock.advance(5)
    assert await authority.body("update", "revoke", {"serial_number": one["serial_number"]}) == told, "twice is once"
    await authority.body("update", "revoke", {"serial_number": other["serial_number"].replace(":", "-").upper()})
    assert await revoked(authority) == {number(one), number(other)}
    shown = await authority.body("read", f"cert/{one['serial_number']}")
    assert shown["revocation_time"] == told["revocation_time"]
    listed = await authority.body("list", "certs/revoked")
    assert set(listed["keys"]) == {one["serial_number"], other["serial_number"]}


async def test_the_list_of_an_issuer_comes_in_three_forms(authority):
    text = (await authority.body("read", "issuer/default/crl"))["crl"]
    assert (await authority.request("read", "issuer/default/crl/pem")).raw.body.decode() == text
    assert len(x509.load_der_x509_crl((await authority.request("read", "issuer/default/crl/der")).raw.body)) == 0


async def test_an_empty_signed_delta_is_served_while_deltas_are_disabled(authority, issue):
    for _ in range(2):
        assert await revoked(authority, "crl/delta") == set()
        text = (await authority.body("read", "issuer/default/crl/delta"))["crl"]
        assert (await authority.body("read", "cert/delta-crl"))["certificate"] == text
        delta = x509.load_pem_x509_crl(text.encode())
        complete = x509.load_der_x509_crl((await authority.request("read", "crl")).raw.body)
        base = delta.extensions.get_extension_for_class(x509.DeltaCRLIndicator).value.crl_number
        assert base == complete.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number
        assert (delta.issuer, delta.next_update_utc) == (complete.issuer, complete.next_update_utc)
        await authority.request("update", "revoke", {"serial_number": (await issue())["serial_number"]})


async def test_those_that_wait_together_share_a_list(authority, issue):
    serials = [(await issue())["serial_number"] for _ in range(12)]
    before = load_crl_head(authority.engine, name_of(authority)).number
    await asyncio.gather(*(authority.request("update", "revoke", {"serial_number": serial}) for serial in serials))
    assert len(await revoked(authority)) == 12
    assert load_crl_head(authority.engine, name_of(authority)).number - before < 12


async def test_a_list_that_was_not_made_is_made_later(authority, issue, monkeypatch):
    """Where a node stopped between the revocation and its list: with the next request, or by itself."""

    async def stop(*_):
        raise Unavailable("the node stopped")

    serials = [(await issue())["serial_number"] for _ in range(2)]
    listed = set()
    for serial in serials:
        with monkeypatch.context() as patched:
            patched.setattr(revoke, "publish_if_pending", stop)
            with pytest.raises(Unavailable):
                await authority.request("update", "revoke", {"serial_number": serial})
        assert await revoked(authority) == listed
        if serial == serials[0]:
            await authority.request("update", "revoke", {"serial_number": serial})
        else:
            await run_periodic_work(authority.engine)
        listed.add(number({"serial_number": serial}))
        assert await revoked(authority) == listed


def name_of(pki):
    return pki.engine.get_issuer(pki.engine.get_issuer_directory().default).ca_id


async def test_what_was_not_stored_is_revoked_by_itself(authority, issue):
    await authority.request(
        "update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h", "no_store": True}
    )
    made = await issue()
    with pytest.raises(BadRequest, match="not found"):
        await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    await authority.request("update", "revoke", {"certificate": made["certificate"]})
    assert await revoked(authority) == {number(made)}


async def test_what_is_no_certificate_of_ours_is_refused(authority):
    root = (await authority.body("read", "cert/ca"))["certificate"]
    await authority.request("update", "roles/unstored", {"allow_any_name": True, "no_store": True, "key_type": "ec"})
    made = await authority.body("update", "issue/unstored", {"common_name": "a.test", "ttl": "1h"})
    for fields, told in (
        ({}, "must be provided"),
        ({"serial_number": "1", "certificate": root}, "not both"),
        ({"serial_number": "xy"}, "not found"),
        ({"certificate": "short"}, "too short"),
        ({"certificate": "-----BEGIN CERTIFICATE-----\n" + "A" * 80 + "\n-----END CERTIFICATE-----"}, "cannot be read"),
        ({"certificate": root}, "to its own CRL"),
    ):
        with pytest.raises(BadRequest, match=told):
            await authority.request("update", "revoke", fields)
    await authority.request("delete", "root")
    await authority.request("update", "root/generate/internal", {"common_name": "New", "key_type": "ec"})
    with pytest.raises(BadRequest, match="unable to verify signature"):
        await authority.request("update", "revoke", {"certificate": made["certificate"]})


async def test_whoever_has_the_key_may_revoke(authority, issue):
    one, other = await issue(), await issue()
    with pytest.raises(BadRequest, match="does not match"):
        await authority.request(
            "update", "revoke-with-key", {"serial_number": one["serial_number"], "private_key": other["private_key"]}
        )
    with pytest.raises(BadRequest, match="Must have private key"):
        await authority.request("update", "revoke-with-key", {"serial_number": one["serial_number"]})
    await authority.request(
        "update", "revoke-with-key", {"serial_number": one["serial_number"], "private_key": one["private_key"]}
    )
    assert await revoked(authority) == {number(one)}


async def test_a_lease_that_ends_first_revokes(authority, issue):
    await authority.request(
        "update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h", "generate_lease": True}
    )
    response = await authority.request("update", "issue/r", {"common_name": "a.test"})
    assert (response.secret.ttl, response.secret.renewable) == (DAY, False)
    (secret,) = authority.kind.secrets
    lease = Request(Operation.REVOKE, "", secret_data=response.secret.internal)
    await secret.revoke(authority.engine, lease)
    assert await revoked(authority) == {number(response.data)}
    later = await authority.request("update", "issue/r", {"common_name": "a.test"})
    authority.clock.advance(DAY + 1)
    await secret.revoke(authority.engine, Request(Operation.REVOKE, "", secret_data=later.secret.internal))
    assert await revoked(authority) == {number(response.data)}, "it had ended by itself"


async def test_the_lease_of_a_deleted_ca_can_be_revoked(authority, issue):
    """`terraform destroy` deletes the CA first, and the unmount then revokes the leases."""
    await issue()
    await authority.request("patch", "roles/r", {"generate_lease": True})
    response = await authority.request("update", "issue/r", {"common_name": "a.test"})
    await authority.request("delete", "root")
    (secret,) = authority.kind.secrets
    with capture_logs() as logs:
        await secret.revoke(authority.engine, Request(Operation.REVOKE, "", secret_data=response.secret.internal))
    assert [line["serial_number"] for line in logs] == [response.data["serial_number"]]


async def test_a_certificate_is_stored_with_its_lease_or_not_at_all(authority, issue, monkeypatch):
    await issue()
    await authority.request("patch", "roles/r", {"generate_lease": True})
    before = await authority.body("list", "certs")

    async def refuse(_intent, _data, _write=None):
        raise Unavailable("the token is gone")

    monkeypatch.setattr(MadeHere, "settle", refuse)
    with pytest.raises(Unavailable):
        await authority.request("update", "issue/r", {"common_name": "a.test"})
    assert await authority.body("list", "certs") == before


async def test_an_entry_stays_on_one_list_after_its_certificate_has_ended(authority, issue):
    made = await issue()
    await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    authority.clock.advance(WEEK_SECONDS + DAY)
    await authority.request("read", "crl/rotate")
    assert await revoked(authority) == {number(made)}, "RFC 5280, section 3.3"
    await authority.request("read", "crl/rotate")
    assert await revoked(authority) == set()
    assert not authority.view.walk(f"list/{name_of(authority)}/part")


async def test_a_certificate_that_has_ended_is_revoked_only_if_wanted(authority, issue):
    made = await issue()
    authority.clock.advance(DAY + 60)
    response = await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    assert response.data is None
    assert "already expired" in response.warnings[0]
    await authority.request("update", "config/crl", {"allow_expired_cert_revocation": True})
    await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    assert await revoked(authority) == {number(made)}


async def test_certificates_that_ended_in_one_week_are_all_listed(authority, issue):
    """The first one is listed after that week, so its entry may go; those of the others have been on no list yet."""
    made = [await issue() for _ in range(3)]
    await authority.request("update", "config/crl", {"allow_expired_cert_revocation": True})
    authority.clock.advance(WEEK_SECONDS + DAY)
    for each in made:
        await authority.request("update", "revoke", {"serial_number": each["serial_number"]})
        assert number(each) in await revoked(authority)


async def test_deltas(authority, issue):
    settings = {"auto_rebuild": True, "enable_delta": True, "delta_rebuild_interval": "10m"}
    await authority.request("update", "config/crl", settings)
    made = await issue()
    await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    assert await revoked(authority) == await revoked(authority, "crl/delta") == set()
    await run_periodic_work(authority.engine)
    assert await revoked(authority, "crl/delta") == set(), "it is not time yet"
    authority.clock.advance(601)
    await run_periodic_work(authority.engine)
    assert (await revoked(authority), await revoked(authority, "crl/delta")) == (set(), {number(made)})
    delta = x509.load_der_x509_crl((await authority.request("read", "crl/delta")).raw.body)
    whole = x509.load_der_x509_crl((await authority.request("read", "crl")).raw.body)
    numbers = [each.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number for each in (whole, delta)]
    base = delta.extensions.get_extension_for_class(x509.DeltaCRLIndicator).value.crl_number
    assert base == numbers[0] < numbers[1]
    authority.clock.advance(61 * 3600)
    await run_periodic_work(authority.engine)
    assert (await revoked(authority), await revoked(authority, "crl/delta")) == ({number(made)}, set())


async def test_lists_are_renewed_before_they_end(authority):
    first = load_crl_head(authority.engine, name_of(authority))
    await run_periodic_work(authority.engine)
    assert load_crl_head(authority.engine, name_of(authority)) == first
    authority.clock.advance(61 * 3600)
    await run_periodic_work(authority.engine)
    assert load_crl_head(authority.engine, name_of(authority)).number == first.number + 1


async def test_a_disabled_list_is_empty_and_forgets_nothing(authority, issue):
    made = await issue()
    await authority.request("update", "revoke", {"serial_number": made["serial_number"]})
    await authority.request("update", "config/crl", {"disable": True})
    assert await revoked(authority) == set()
    other = await issue()
    await authority.request("update", "revoke", {"serial_number": other["serial_number"]})
    await authority.request("update", "config/crl", {"disable": False})
    assert await revoked(authority) == {number(made), number(other)}


async def test_many_entries_take_several_parts_and_are_sent_in_pieces(authority, monkeypatch):
    from strongroom_node.engines.pki import crl_publisher
    from strongroom_node.engines.pki.paths import crl

    monkeypatch.setattr(crl_publisher, "PART_BYTES_MAX", 400)
    monkeypatch.setattr(crl_publisher, "PENDING_ENTRIES_MAX", 60)
    monkeypatch.setattr(crl, "IN_MEMORY_BYTES_MAX", 1000)
    name, now, all_serials = name_of(authority), int(authority.clock()), set()
    for turn in range(3):
        with authority.view.transaction() as tx:
            for each in range(50 + turn * 30):
                serial = 2**150 + turn * 1000 + each
                all_serials.add(serial)
                crl_publisher.put_pending_entry(
                    tx, name, now + each * DAY, f"{serial:040x}", encode_entry(serial, now, each % 2)
                )
        await tx.commit()
        await crl_publisher.publish_crl(authority.engine, name)
        assert await revoked(authority) == all_serials
    assert len(load_crl_head(authority.engine, name).parts) > 20


@pytest.mark.integration
async def test_entries_of_many_weeks_do_not_become_too_much_for_one_transaction(authority):
    """Each week writes its last part anew, which may be full: without a limit there would be no list any more."""
    name, now, weeks = name_of(authority), int(authority.clock()), range(140)
    full = encode_entry(2**150, now) * (PART_BYTES_MAX // len(encode_entry(2**150, now)))
    first = now // WEEK_SECONDS
    head = load_crl_head(authority.engine, name)
    parts = tuple((f"{first + week:08x}/0000", len(full)) for week in weeks)
    for week, (key, _) in zip(weeks, parts, strict=True):
        with authority.view.transaction() as tx:
            tx.put(f"list/{name}/part/{key}", full)
            put_pending_entry(tx, name, now + week * WEEK_SECONDS, f"{week:040x}", encode_entry(2**151 + week, now))
        await tx.commit()
    with authority.view.transaction() as tx:
        tx.put(f"list/{name}/head", records.encode(msgspec.structs.replace(head, parts=parts)))
    await tx.commit()
    await publish_crl(authority.engine, name)
    assert not authority.view.walk(f"list/{name}/new")
    assert sum(size for _, size in load_crl_head(authority.engine, name).parts) > len(full) * len(weeks)


async def test_a_revoked_issuer_stands_on_the_list_above_it_and_issues_nothing(authority, issue):
    csr = await authority.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    signed = await authority.body("update", "root/sign-intermediate", {"csr": csr["csr"], "ttl": "300h"})
    brought = await authority.body("update", "intermediate/set-signed", {"certificate": signed["certificate"]})
    (below,) = brought["imported_issuers"]
    await authority.request("update", f"issuer/{below}/issue/r", {"common_name": "x.test"})
    response = await authority.body("update", f"issuer/{below}/revoke")
    assert response["revoked"] is True
    assert response == await authority.body("read", f"issuer/{below}")
    assert await revoked(authority) == {number(signed)}
    with pytest.raises(BadRequest, match="may not be used for issuing"):
        await authority.request("update", f"issuer/{below}/issue/r", {"common_name": "x.test"})
    assert (await authority.body("read", f"issuer/{below}"))["revoked"] is True


async def test_an_issuer_is_revoked_wholly_or_not_at_all(authority, monkeypatch):
    """Also if the node stops after the first thing that it stores."""
    csr = await authority.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    signed = await authority.body("update", "root/sign-intermediate", {"csr": csr["csr"], "ttl": "300h"})
    brought = await authority.body("update", "intermediate/set-signed", {"certificate": signed["certificate"]})
    commit = Transaction.commit

    async def commit_and_stop(tx):
        await commit(tx)
        raise Unavailable("the node stopped")

    with monkeypatch.context() as patched:
        patched.setattr(Transaction, "commit", commit_and_stop)
        with pytest.raises(Unavailable):
            await authority.request("update", f"issuer/{brought['imported_issuers'][0]}/revoke")
    await run_periodic_work(authority.engine)
    assert await revoked(authority) == {number(signed)}


async def test_a_revoked_issuer_never_issues_again(authority, issue):
    await authority.request("update", "issuer/default/revoke")
    for operation, fields in (("update", {"issuer_name": "old"}), ("patch", {"usage": "issuing-certificates"})):
        with pytest.raises(BadRequest, match="revoked"):
            await authority.request(operation, "issuer/default", fields)
    await authority.request("update", "issuer/default", {"issuer_name": "old", "usage": "crl-signing,ocsp-signing"})
    with pytest.raises(BadRequest, match="issuing-certificates"):
        await issue()


@pytest.mark.parametrize("path", ["issue/r", "root/sign-intermediate"])
async def test_an_issuer_that_is_revoked_while_it_signs_issues_nothing(authority, issue, monkeypatch, path):
    csr = await authority.body("update", "intermediate/generate/internal", {"common_name": "Below", "key_type": "ec"})
    sign = authority.engine.run_steps

    async def sign_late(*args):
        monkeypatch.undo()
        await authority.request("update", "issuer/default/revoke")
        return await sign(*args)

    monkeypatch.setattr(authority.engine, "run_steps", sign_late)
    with pytest.raises(BadRequest, match="revoked during the request"):
        await authority.request("update", path, {"common_name": "a.test", "csr": csr["csr"]})


async def test_two_authorities_with_one_serial_number(pki):
    """`revoke` never says yes to what OCSP and the list do not say."""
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
