"""A `ServerNode` in the test's own process, with its log in `node.stream`."""

import io
from contextlib import asynccontextmanager

from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import build_log_settings, load_server_plan
from strongroom_node.server.start import _check_initialize_stanzas
from strongroom_node.telemetry.log import ServerLog


@asynccontextmanager
async def running_server_node(options):
    plan = load_server_plan(options, {})
    stream = io.StringIO()
    log = ServerLog(build_log_settings(plan.config), stream)
    log.install()
    node = ServerNode(options, plan, log, options.dev_root_token_id, await _check_initialize_stanzas(plan))
    node.stream = stream
    try:
        node.share = await node.start()
        yield node
    finally:
        await node.stop()
        log.uninstall()
        log.close()
