"""Only nodes of one cluster can exchange addresses, and clones get no hints."""

import pytest

from strongroom_cluster.network.address_query import (
    QUERIES_MAX,
    AddressMessageInvalid,
    AddressReport,
    decrypt_report,
    encrypt_queries,
    respond_to_queries,
    select_hints,
)

KEYS = [b"old CA", b"new CA"]
REPORT = AddressReport("second-node", "second.example:8201")


def respond(queries, keys=KEYS, report=REPORT):
    return respond_to_queries(keys, queries, build_report={"n0": report}.__getitem__)


@pytest.mark.parametrize(("own_keys", "peer_keys"), [(KEYS, KEYS[:1]), (KEYS, KEYS[1:]), (KEYS[1:], KEYS)])
def test_one_common_ca_suffices(own_keys, peer_keys):
    queries = encrypt_queries(own_keys, "n0")
    assert decrypt_report(own_keys, queries, respond(queries, peer_keys)) == REPORT


@pytest.mark.guarantee(label="G32")
def test_foreign_malformed_or_excess_queries_get_no_report():
    valid = encrypt_queries(KEYS, "n0")
    for queries in ([], [b""], encrypt_queries([b"other CA"], "n0"), [respond(valid)], [b""] * QUERIES_MAX + valid):
        with pytest.raises(AddressMessageInvalid):
            respond(queries)


def test_replayed_reflected_or_truncated_report_is_rejected():
    queries = encrypt_queries(KEYS, "n0")
    for ciphertext in (respond(encrypt_queries(KEYS, "n0")), queries[0], respond(queries)[:-1], b""):
        with pytest.raises(AddressMessageInvalid):
            decrypt_report(KEYS, queries, ciphertext)


def test_report_hides_its_content_and_length():
    queries = encrypt_queries(KEYS, "n0")
    assert b"second" not in respond(queries)
    assert len(respond(queries)) == len(respond(queries, report=AddressReport("n" * 253, "h" * 253 + ":65535")))


@pytest.mark.parametrize(
    ("report", "hints"),
    [
        pytest.param(AddressReport("n1", "h:1"), {"n1": "h:1", "n2": "h:2"}, id="one node at two targets"),
        pytest.param(AddressReport("n1", "h:9"), {"n2": "h:2"}, id="clone of a peer"),
        pytest.param(AddressReport("n0", "h:9"), {}, id="clone of this node"),
        pytest.param(AddressReport("n3", "h:3", True), {"n1": "h:1", "n2": "h:2"}, id="peer connected to a clone"),
    ],
)
def test_hints_omit_clones(report, hints):
    reports = [AddressReport("n1", "h:1"), AddressReport("n2", "h:2"), report]
    assert select_hints(AddressReport("n0", "h:0"), reports) == hints
