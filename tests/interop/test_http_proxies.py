"""A proxy that parses HTTP and reuses its connections agrees with the listener on where each request starts."""

import asyncio
from contextlib import AsyncExitStack, closing

import pytest
import uvloop
from hypothesis import given, settings
from support.harness.clusters.balancers import running_haproxy, running_nginx
from support.harness.edge import Client
from support.suites.pipelining import check_pipeline, pipelines, recording_edge

pytestmark = pytest.mark.interop

HAPROXY = """
global
  maxconn 100
listen api
  mode http
  http-reuse always
  timeout connect 60s
  timeout client 60s
  timeout server 60s
  bind :8200
  server node 127.0.0.1:{node_port}
"""
NGINX = """
master_process off;
events {{}}
http {{
  access_log off;
  client_body_temp_path {directory}/body; proxy_temp_path {directory}/proxy; fastcgi_temp_path {directory}/fastcgi;
  uwsgi_temp_path {directory}/uwsgi; scgi_temp_path {directory}/scgi;
  upstream node {{ server 127.0.0.1:{node_port}; keepalive 4; }}
  server {{
    listen 8200;
    location / {{
      proxy_pass http://node; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_request_buffering off;
    }}
  }}
}}
"""


@pytest.mark.parametrize(
    ("running_proxy", "template"), [(running_haproxy, HAPROXY), (running_nginx, NGINX)], ids=["haproxy", "nginx"]
)
def test_listener_behind_a_proxy_gets_exactly_the_requests_that_were_sent(tmp_path, running_proxy, template):
    async def send(pipeline):
        client = Client(*await asyncio.open_connection("127.0.0.1", proxy.port))
        with closing(client.writer):
            await check_pipeline(client, received, pipeline)

    @settings(max_examples=200, deadline=None)
    @given(pipelines())
    def check(pipeline):
        runner.run(send(pipeline))

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        stack = AsyncExitStack()
        node, received = runner.run(stack.enter_async_context(recording_edge()))
        try:
            (tmp_path / "proxy.conf").write_text(template.format(directory=tmp_path, node_port=node.listener.port))
            proxy = stack.enter_context(running_proxy(tmp_path, configuration=tmp_path / "proxy.conf"))
            check()
        finally:
            runner.run(stack.aclose())
