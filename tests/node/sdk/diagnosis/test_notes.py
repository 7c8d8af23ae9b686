"""A diagnosis holds only the notes of its own login."""

import asyncio

from strongroom_node.sdk.diagnosis.notes import Diagnosis, collect_diagnosis, note_claims, note_failure


async def test_notes_of_concurrent_and_later_logins_are_not_collected():
    async def log_in():
        note_claims({"sub": "bob"})
        note_failure("other", "other")

    concurrent = asyncio.create_task(log_in())
    with collect_diagnosis() as diagnosis:
        await concurrent
    await log_in()
    assert diagnosis == Diagnosis()
