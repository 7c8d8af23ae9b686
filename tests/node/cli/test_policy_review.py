"""`policy review` prints a report only once it has every page, and prints names as text."""

import csv
import json

import pytest

PATH = "sys/policies/review"
ROW = {"kind": "entity", "entity_id": "id", "path": "kv/*", "capabilities": ["read", "update"], "access": "allowed"}
ROW |= {"policy": "pay", "via": "", "last_used": None, "last_active": "2030-01-02", "source": "auth/ldap/"}


def add_page(vault, *names, cursor="", gaps=()):
    rows = [ROW | {"identity": name} for name in names]
    data = {"path": "kv/", "rows": rows, "notes": ["A note."], "gaps": gaps, "hidden": len(gaps), "next": cursor}
    vault.add_response("PUT", PATH, {"data": data | {"complete": not (cursor or gaps)}})


def test_csv_has_the_sorted_rows_of_all_pages(vault, strongroom):
    add_page(vault, "bob", cursor="first")
    add_page(vault, cursor="second")
    add_page(vault, "ann")
    outcome = strongroom("policy", "review", "-format=csv", "kv/")
    assert outcome.out.splitlines() == [
        "identity,kind,path,capabilities,access,policy,via,last_used,last_active,source,created_by,note",
        "ann,entity,kv/*,read update,allowed,pay,,,2030-01-02,auth/ldap/,,",
        "bob,entity,kv/*,read update,allowed,pay,,,2030-01-02,auth/ldap/,,",
        ",note,,,,,,,,,,A note.",
    ]
    assert (outcome.code, outcome.err) == (0, "2 rows for kv/.\n")
    assert [json.loads(request.body)["after"] for request in vault.requests] == ["", "first", "second"]


@pytest.mark.parametrize("output_format", ["table", "csv", "json"])
def test_incomplete_report_exits_with_3_and_has_no_control_characters(vault, strongroom, output_format):
    add_page(vault, "ann\x1b[2J\x9b\u202e\r", gaps=["Hidden."])
    outcome = strongroom("policy", "review", f"-format={output_format}")
    assert (outcome.code, "The report is incomplete. Hidden." in outcome.err) == (3, True)
    assert all(text in outcome.out for text in ("ann", "A note.", "Hidden."))
    assert outcome.out.replace("\n", "").isprintable()
    if output_format == "json":
        assert json.loads(outcome.out)["rows"][0]["identity"] == "ann\x1b[2J\x9b\u202e\r"


def test_failed_page_leaves_no_partial_report(vault, strongroom):
    add_page(vault, "ann", cursor="first")
    vault.add_response("PUT", PATH, {"errors": ["permission denied"]}, 403)
    outcome = strongroom("policy", "review", "-format=csv")
    assert (outcome.code, outcome.out) == (2, "")


@pytest.mark.parametrize(
    ("name", "cell"),
    [
        *((name, "'" + name) for name in ("=1+1", "+1", "-1", "@SUM(A1)", " =1", "\uff1d1")),
        ("a;=1", "a;'=1"),
        ("\t=1", "\\t=1"),
        ('a,"b"\n=1', 'a,"b"\\n=1'),
        ("ann-marie@example.com", "ann-marie@example.com"),
    ],
)
def test_csv_cell_cannot_be_a_formula(vault, strongroom, name, cell):
    add_page(vault, name)
    _header, row, _note = csv.reader(strongroom("policy", "review", "-format=csv").out.splitlines())
    assert row[0] == cell


def test_output_policy_sends_no_request(vault, strongroom):
    outcome = strongroom("policy", "review", "-output-policy", "secret/pay/")
    assert (outcome.code, 'path "secret/metadata/pay/*"' in outcome.out, vault.requests) == (0, True, [])
