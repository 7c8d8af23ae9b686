"""Certificate inventory search, including expiring certificates without a replacement, and tidy."""

import pytest
from support.samples.pki import HIERARCHIES

from strongroom_node.engines.pki.paths import search, tidy
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.view import StorageView

DAY = 86400


@pytest.fixture
async def issue(ca_mount):
    await ca_mount.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec"})
    await ca_mount.request("update", "roles/s", {"allow_any_name": True, "key_type": "ec"})

    async def issue_certificate(names, days, role="r"):
        first, _, rest = names.partition(",")
        fields = {"common_name": first, "alt_names": rest, "ttl": f"{days * 24}h"}
        return (await ca_mount.body("update", f"issue/{role}", fields))["serial_number"]

    return issue_certificate


async def search_inventory(pki, **query):
    return (await pki.body("read", "inventory", query))["keys"]


async def test_inventory_filters_by_name_role_issuer_and_expiry(ca_mount, issue):
    first, second, third = (
        await issue("a.example.com", 3),
        await issue("b.example.com,x.org", 2, "s"),
        await issue("c.org", 1),
    )
    assert set(await search_inventory(ca_mount, name="example.com")) == {first, second}
    assert await search_inventory(ca_mount, name="X.org") == [second]
    assert await search_inventory(ca_mount, role="s") == [second]
    assert await search_inventory(ca_mount, name="le.com") == []
    assert (await search_inventory(ca_mount))[:3] == [third, second, first], "results are ordered by expiry"
    soon = format_timestamp(int(ca_mount.clock()) + int(2.5 * DAY))
    assert await search_inventory(ca_mount, ends_before=soon) == [third, second]
    issuer = (await ca_mount.body("read", "config/issuers"))["default"]
    assert set(await search_inventory(ca_mount, issuer=issuer, name="org")) == {second, third}
    for query in ({"ends_before": "soon"}, {"issuer": "none"}, {"name": "no name"}):
        with pytest.raises(BadRequest):
            await search_inventory(ca_mount, **query)


async def test_inventory_and_certificate_lists_are_paginated(ca_mount, issue):
    serials = {await issue("a.example.com", 2) for _ in range(5)}
    seen, after = [], ""
    while True:
        page = await ca_mount.body("read", "inventory", {"name": "example.com", "limit": 2, "after": after})
        seen += page["keys"]
        if not (after := page["after"]):
            break
    assert (len(seen), set(seen)) == (5, serials)
    listed = await ca_mount.body("list", "certs", {"limit": 2})
    rest = await ca_mount.body("list", "certs", {"after": listed["keys"][-1]})
    assert serials < {*listed["keys"], *rest["keys"]}
    details = await ca_mount.body("list", "certs/detailed")
    assert details["key_info"][seen[0]]["names"] == ["a.example.com"]


async def test_search_by_expiry_continues_past_a_certificate_that_expired_between_pages(ca_mount, issue):
    serials = [await issue("a.example.com", days) for days in (1, 2, 3, 9)]
    query = {"ends_before": format_timestamp(int(ca_mount.clock()) + 4 * DAY)}
    first_page = await ca_mount.body("read", "inventory", query | {"limit": 1})
    assert first_page["keys"] == [serials[0]]
    ca_mount.clock.now += 2 * DAY + 1
    assert await search_inventory(ca_mount, **query, after=first_page["after"]) == [serials[2]]


async def test_paginated_search_continues_past_nonmatching_certificates_with_many_sans(ca_mount, issue, monkeypatch):
    monkeypatch.setattr(search, "DETAILS_MAX", 4)
    monkeypatch.setattr(search, "SCAN_KEYS_MAX", 3)
    for _ in range(3):
        await issue("a.example.com,b.example.com,c.example.com", 2)
    expected, seen, after = {await issue("z.example.com", 2, "s")}, [], ""
    while True:
        page = await ca_mount.body("read", "inventory", {"name": "example.com", "role": "s", "after": after})
        seen += page["keys"]
        if not (after := page["after"]):
            break
    assert set(seen) == expected


async def test_unreplaced_filter_lists_a_certificate_until_a_successor_covers_all_its_names(ca_mount, issue):
    old, other = await issue("a.example.com,b.example.com", 2), await issue("c.example.com", 2)
    assert set(await search_inventory(ca_mount, unreplaced=True, name="example.com")) == {old, other}
    partial = await issue("a.example.com", 9)
    assert set(await search_inventory(ca_mount, unreplaced=True, name="example.com")) == {old, other, partial}
    complete = await issue("b.example.com,a.example.com,d.example.com", 10)
    assert set(await search_inventory(ca_mount, unreplaced=True, name="example.com")) == {other, complete}
    await ca_mount.request("update", "revoke", {"serial_number": complete})
    assert set(await search_inventory(ca_mount, unreplaced=True, name="example.com")) == {old, other, partial}


async def test_unreplaced_filter_finds_successors_despite_many_subdomains(ca_mount, issue, monkeypatch):
    """The search also lists the successors of a name only once, however many certificates have that name."""
    monkeypatch.setattr(search, "REPLACEMENT_CANDIDATES_MAX", 2)
    for name in ("x", "y", "z"):
        await issue(f"{name}.example.com", 1)
    for _ in range(5):
        await issue("example.com", 2)
    ca_mount.clock.advance(60)
    last, listed, list_page = await issue("example.com", 3), [], StorageView.list_page

    def count(view, path, *page):
        listed.append(path)
        return list_page(view, path, *page)

    monkeypatch.setattr(StorageView, "list_page", count)
    serials = await search_inventory(ca_mount, unreplaced=True, name="example.com")
    assert (len(serials), last in serials) == (4, True)
    assert listed.count("name/com/example/") == 1


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_tidy_deletes_only_expired_certificates(ca_mount, issue, monkeypatch):
    monkeypatch.setattr(tidy, "CERTIFICATES_PER_TRANSACTION_MAX", 2)
    expired = [await issue(f"{number}.example.com", 1) for number in range(5)]
    valid, revoked = await issue("x.example.com", 9), await issue("y.example.com", 1)
    await ca_mount.request("update", "revoke", {"serial_number": revoked})
    ca_mount.clock.advance(2 * DAY)
    options = {"tidy_cert_store": True, "safety_buffer": "3d"}
    assert (await ca_mount.request("update", "tidy", options)).status == 202
    assert (await ca_mount.body("read", "tidy-status"))["cert_store_deleted_count"] == 0
    await ca_mount.request("update", "tidy", {**options, "safety_buffer": "1h"})
    status = await ca_mount.body("read", "tidy-status")
    assert (status["state"], status["cert_store_deleted_count"], status["revoked_cert_deleted_count"]) == (
        "Finished",
        5,
        0,
    )
    listed = (await ca_mount.body("list", "certs"))["keys"]
    assert {valid, revoked} < set(listed)
    assert not set(expired) & set(listed)
    await ca_mount.request("update", "tidy", {"tidy_revoked_certs": True, "safety_buffer": "1h"})
    assert await ca_mount.body("list", "certs/revoked") == {}
    assert ca_mount.view.walk("name") == [f"com/example/x/{valid.replace(':', '')}"]


async def test_tidy_resumes_in_the_background_and_can_be_cancelled(ca_mount, issue, monkeypatch):
    monkeypatch.setattr(tidy, "REQUEST_BUDGET_SECONDS", 0)
    await issue("a.example.com", 1)
    ca_mount.clock.advance(9 * DAY)
    await ca_mount.request("update", "tidy", {"tidy_cert_store": True})
    assert (await ca_mount.body("read", "tidy-status"))["state"] == "Running"
    assert (await ca_mount.body("update", "tidy-cancel"))["state"] == "Cancelled"
    await ca_mount.request("update", "tidy", {"tidy_cert_store": True})
    await tidy.run_periodic_tidy(ca_mount.engine)
    assert (await ca_mount.body("read", "tidy-status"))["cert_store_deleted_count"] == 1


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_auto_tidy_continues_after_a_clock_that_was_ahead_is_corrected(ca_mount, issue):
    await ca_mount.request("update", "config/auto-tidy", {"enabled": True, "tidy_cert_store": True})
    ca_mount.clock.advance(365 * DAY)
    await tidy.run_periodic_tidy(ca_mount.engine)
    ca_mount.clock.advance(-365 * DAY)
    await issue("a.example.com", 1)
    ca_mount.clock.advance(9 * DAY)
    await tidy.run_periodic_tidy(ca_mount.engine)
    assert (await ca_mount.body("read", "tidy-status"))["cert_store_deleted_count"] == 1


async def test_auto_tidy_runs_periodically_and_needs_at_least_one_tidy_operation_enabled(ca_mount, issue):
    await issue("a.example.com", 1)
    await ca_mount.request("update", "config/auto-tidy", {"enabled": True, "tidy_cert_store": True})
    await tidy.run_periodic_tidy(ca_mount.engine)
    ca_mount.clock.advance(9 * DAY)
    await tidy.run_periodic_tidy(ca_mount.engine)
    assert (await ca_mount.body("read", "tidy-status"))["cert_store_deleted_count"] == 1
    with pytest.raises(BadRequest, match="no tidy operations"):
        await ca_mount.request("update", "config/auto-tidy", {"tidy_cert_store": False})
