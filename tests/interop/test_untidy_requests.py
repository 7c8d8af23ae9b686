"""Request heads that hand-written clients and proxies send get the same status from Vault and Strongroom."""

import socket
from urllib.parse import urlsplit

import pytest
from support.harness.edge import message
from support.servers.conda import find_program
from support.servers.server import running_dev

pytestmark = [pytest.mark.interop, pytest.mark.slow]

TOKEN = "X-Vault-Token: root"
CHARACTERS = "é日😀\"<>[\\]^`{|}'!$()*,:=@~"
REPEATED = "Content-Type User-Agent Accept Authorization Content-Location Content-Range ETag Max-Forwards Server Host"
HEADERS = (
    *(f"{name}: application/json\r\n{name}: text/plain" for name in REPEATED.split()),
    *("X-Vault-Token: other", "A:", "A:b", "A:\tb\t", "A_b: c", "A: é", "Connection: a,,b", "A: \x01", "A b: c", "A"),
)
REQUESTS = (
    *(message("PUT", f"/v1/cubbyhole/a{each}", TOKEN, body=b'{"a": 1}') for each in CHARACTERS),
    *(message("GET", f"/v1/cubbyhole/a%{each.encode().hex('%')}?a={each}", TOKEN) for each in CHARACTERS),
    *(message("PUT", "/v1/cubbyhole/a", TOKEN, header, body=b'{"a": 1}') for header in HEADERS),
    message("GET", "/v1/cubbyhole/a b", TOKEN),
)


def read_status(server, request):
    with socket.create_connection(("127.0.0.1", urlsplit(server.address).port), 60) as connection:
        connection.sendall(request)
        with connection.makefile("rb") as response:
            return int(response.readline().split()[1])


def test_untidy_head_gets_the_same_status_as_from_vault():
    with running_dev(binary=find_program("vault", "vault")) as vault, running_dev() as ours:
        statuses = {request: (read_status(vault, request), read_status(ours, request)) for request in REQUESTS}
    assert {request: pair for request, pair in statuses.items() if pair[0] != pair[1]} == {}
    assert statuses[REQUESTS[0]] == (204, 204)
