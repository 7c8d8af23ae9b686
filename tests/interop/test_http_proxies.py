"""A proxy that parses HTTP and reuses its connections agrees with the listener on where each request starts."""

import asyncio
import socket
import subprocess
from contextlib import AsyncExitStack, closing

import pytest
import uvloop
from hypothesis import given, settings
from support.harness.edge import Client
from support.harness.polling import wait_for
from support.servers.debian import package
from support.servers.server import free_port, stop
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
  bind 127.0.0.1:{port}
  server node 127.0.0.1:{node_port}
"""
NGINX = """
daemon off; master_process off; pid nginx.pid;
events {{}}
http {{
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
  uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  upstream node {{ server 127.0.0.1:{node_port}; keepalive 4; }}
  server {{
    listen 127.0.0.1:{port};
    location / {{
      proxy_pass http://node; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_request_buffering off;
    }}
  }}
}}
"""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize(
    ("name", "template", "options"),
    [("haproxy", HAPROXY, ["-db", "-f"]), ("nginx", NGINX, ["-p", ".", "-e", "stderr", "-c"])],
    ids=["haproxy", "nginx"],
)
def test_listener_behind_a_proxy_gets_exactly_the_requests_that_were_sent(tmp_path, name, template, options):
    proxy = package(name)
    port = free_port()

    async def send(pipeline):
        client = Client(*await asyncio.open_connection("127.0.0.1", port))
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
            (tmp_path / "proxy.conf").write_text(template.format(port=port, node_port=node.listener.port))
            command = [proxy.program, *options, tmp_path / "proxy.conf"]
            stack.callback(stop, subprocess.Popen(command, env=proxy.environment, cwd=tmp_path))
            wait_for(lambda: is_listening(port))
            check()
        finally:
            runner.run(stack.aclose())
