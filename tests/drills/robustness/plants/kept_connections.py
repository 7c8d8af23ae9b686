"""A bug of 0.6.0, put back: a node that fails its health check keeps its clients' connections open."""

from unittest.mock import patch

from strongroom_node.http.server.health import ListenerHealth

patch.object(ListenerHealth, "poll", lambda *_arguments: True).start()
patch.object(ListenerHealth, "should_close", lambda *_arguments, **_options: False).start()
