"""`Creation` drops an intent only if nothing can remain in the external system."""

from contextlib import suppress

import pytest

from strongroom_node.sdk.api import Backoff, BadRequest, Creation, SystemUnreachable, Unavailable


class RecordingIntent:
    def __init__(self, failing=""):
        self.steps, self.failing = [], failing

    async def record(self, step, error=None):
        self.steps.append(step)
        if step == self.failing:
            raise Unavailable(step)
        if error:
            raise error

    def begin(self, write):
        return self.record("begin")

    def check(self):
        return self.record("check")

    def drop(self, write):
        return self.record("drop")


@pytest.mark.parametrize(
    ("errors", "failing", "has_undo", "steps"),
    [
        ([BadRequest], "", True, "begin check call drop"),
        ([SystemUnreachable], "", True, "begin check call"),
        ([KeyError], "", True, "begin check call"),
        ([None, BadRequest], "", True, "begin check call check call undo drop"),
        ([None, BadRequest], "", False, "begin check call check call"),
        ([None, BadRequest], "undo", True, "begin check call check call undo"),
        ([None, SystemUnreachable], "", True, "begin check call check call"),
        ([None], "check", True, "begin check drop"),
        ([None], "begin", True, "begin drop"),
    ],
)
async def test_failed_creation_is_cleaned_up_only_if_its_outcome_is_known(errors, failing, has_undo, steps):
    intent = RecordingIntent(failing)

    async def create():
        async with Creation(intent, undo=(lambda: intent.record("undo")) if has_undo else None) as creation:
            for error in errors:
                await creation.send(lambda: intent.record("call", error))

    with pytest.raises(errors[-1] or Unavailable):
        await create()
    assert intent.steps == steps.split()


async def test_intent_is_kept_if_a_retry_is_rejected_after_a_call_with_an_unknown_outcome():
    intent = RecordingIntent()

    async def create():
        async with Creation(intent) as creation:
            with suppress(SystemUnreachable):
                await creation.send(lambda: intent.record("call", SystemUnreachable))
            await creation.send(lambda: intent.record("call", BadRequest))

    with pytest.raises(BadRequest):
        await create()
    assert "drop" not in intent.steps


def test_a_backoff_doubles_up_to_its_cap():
    backoff = Backoff(1.0, 5.0, jitter=0.5)
    assert [backoff.compute_delay(failures) for failures in (1, 2, 3, 4, 10_000)] == [1, 2, 4, 5, 5]
    assert [backoff.increase_delay(seconds) for seconds in (0, 1, 4)] == [1, 2, 5]
    assert backoff.compute_delay(3, random=0.5) == 3
