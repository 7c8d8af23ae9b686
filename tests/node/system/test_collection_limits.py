"""Every collection that the server lists has a row in the table of limits."""

from pathlib import Path

import pytest
from support.costs.collection_limits import OTHER_SITES, ROW_CROWDS, ROWS
from support.costs.listing_sites import find_collections, find_sites
from support.samples.crowds import CROWDS

MANUAL = Path(__file__).parents[3] / "docs/reference/limits.md"


@pytest.mark.integration
@pytest.mark.pinned_table
def test_every_listing_in_the_source_has_a_row_or_a_reason():
    declared = set(" ".join([*(row.sites for row in ROWS), *OTHER_SITES.values()]).split())
    assert sorted(find_sites() ^ declared) == [], "update tests/support/costs/collection_limits.py"


def test_every_row_has_a_limit_or_a_crowd_and_every_crowd_a_row():
    assert [row.name for row in ROWS if not (row.maximum or row.crowds)] == []
    assert ROW_CROWDS == CROWDS


def test_manual_has_every_row():
    text = MANUAL.read_text()
    lines = [f"| {row.name} | {row.maximum:,} |" for row in ROWS if row.maximum]
    assert [line for line in lines if line not in text] == []
    unlimited = text.partition("These collections have no limit: ")[2].partition(".\n")[0]
    assert set(unlimited.lower().split("; ")) == {row.name.lower() for row in ROWS if not row.maximum}


@pytest.mark.parametrize(
    ("source", "collections"),
    [
        ("tx.list_page(records.METHOD_PREFIX)", {"METHOD_PREFIX"}),
        ("view.walk(f'{ITEMS}{name}/', *request.page)", {"ITEMS"}),
        ("view.walk(ITEMS, after, limit)", {"ITEMS"}),
        ("ROLES.all(tx)", {"ROLES"}),
        ("RecordScan(view, ITEMS, decode)", {"ITEMS"}),
        ("while view.walk(ITEMS, after, 100): pass", {"ITEMS"}),
        ("while view.walk(ITEMS, after, 100): await pause()", set()),
        ("view.walk(ITEMS, limit=1)", set()),
    ],
)
def test_listing_is_found_unless_it_reads_one_page_at_a_time(source, collections):
    assert find_collections(source) == collections
