"""Expiry and tidy of the identity access list and the role tag deny list."""

from strongroom_node.auth.aws import ENGINE
from strongroom_node.auth.aws.lists import (
    ACCESS_LIST,
    DENY_LIST,
    PAGE_SIZE,
    SAFETY_BUFFER_SECONDS,
    AccessOrDenyListEntry,
    load_entry,
    put_entry,
)


async def put(mount, name, expires):
    with mount.view.transaction() as tx:
        put_entry(tx, ACCESS_LIST, name, AccessOrDenyListEntry(created=0, expires=expires))
    await tx.commit()


async def test_expired_entries_are_deleted_after_the_safety_buffer(bare):
    start = bare.clock()
    for number in range(PAGE_SIZE + 5):
        await put(bare, f"i-{number}", start + 10)
    await put(bare, "i-0", start + 20)  # a second login extends the entry
    bare.clock.advance(SAFETY_BUFFER_SECONDS + 9)
    await ENGINE.periodic(bare.engine)
    assert len((await bare.body("list", ACCESS_LIST))["keys"]) == PAGE_SIZE + 5
    bare.clock.advance(2)
    await ENGINE.periodic(bare.engine)
    assert await bare.body("list", ACCESS_LIST) == {"keys": ["i-0"]}
    assert bare.view.walk("due/") == [f"{ACCESS_LIST}/{round((start + 20) * 1_000_000):016x}/aS0w"]


async def test_denied_role_tag_is_retained_for_180_days_without_a_tidy_configuration(bare):
    with bare.view.transaction() as tx:
        put_entry(tx, DENY_LIST, "tag", AccessOrDenyListEntry(created=0, expires=bare.clock() + 10))
    await tx.commit()
    bare.clock.advance(180 * 24 * 3600 + 9)
    await ENGINE.periodic(bare.engine)
    assert load_entry(bare.view, DENY_LIST, "tag")
    bare.clock.advance(2)
    await ENGINE.periodic(bare.engine)
    assert load_entry(bare.view, DENY_LIST, "tag") is None


async def test_manual_tidy_works_while_periodic_tidy_is_disabled(bare):
    path = f"config/tidy/{ACCESS_LIST}"
    assert await bare.request("read", path) is None
    await bare.request(
        "update", "config/tidy/identity-whitelist", {"disable_periodic_tidy": True, "safety_buffer": "1h"}
    )
    assert await bare.body("read", path) == {"disable_periodic_tidy": True, "safety_buffer": 3600}
    await put(bare, "i-0", bare.clock() + 10)
    bare.clock.advance(SAFETY_BUFFER_SECONDS * 2)
    await ENGINE.periodic(bare.engine)
    assert load_entry(bare.view, ACCESS_LIST, "i-0")
    await bare.request("update", f"tidy/{ACCESS_LIST}", {"safety_buffer": "1h"})
    assert load_entry(bare.view, ACCESS_LIST, "i-0") is None
    await bare.request("delete", path)
    assert await bare.request("read", path) is None
