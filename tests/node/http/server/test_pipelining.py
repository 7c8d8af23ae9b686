"""Request boundaries do not depend on the bodies, or on how the bytes arrive."""

from hypothesis import given
from support.suites.pipelining import UPGRADES, check_pipeline, pipelines, recording_edge


@given(pipelines(UPGRADES))
async def test_listener_gets_exactly_the_requests_that_were_sent(pipeline):
    async with recording_edge() as (node, received):
        await check_pipeline(await node.connect(), received, pipeline)
