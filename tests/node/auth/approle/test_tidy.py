"""Cleanup of expired and orphaned secret IDs."""

import pytest

from strongroom_node.auth.approle import ENGINE, tidy


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch):
    monkeypatch.setattr(tidy, "PAGE_SIZE", 2)


def list_secret_id_records(roles):
    return [path for path in roles.view.walk() if not path.startswith(("role/", "role-id-index/"))]


async def test_tidy_deletes_only_expired_secret_ids(roles):
    await roles.role()
    for ttl in (5, 10, 10, 10, 10, 20):
        await roles.secret_id(ttl=ttl)
    forever = await roles.secret_id()
    roles.clock.advance(10)
    await ENGINE.periodic(roles.engine)
    assert len(list_secret_id_records(roles)) == 5, (
        "three records for the unexpired secret ID, two for the one without a TTL"
    )
    assert await roles.login("web", forever)


async def test_the_secret_ids_of_a_deleted_role_are_removed(roles):
    await roles.role()
    for _ in range(5):
        await roles.secret_id(ttl=60)
    await roles.request("delete", "role/web")
    response = await roles.request("update", "tidy/secret-id")
    assert response.status == 202
    roles.clock.advance(60)
    await ENGINE.periodic(roles.engine)
    assert list_secret_id_records(roles) == []
