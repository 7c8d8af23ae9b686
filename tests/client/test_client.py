"""The async client against our server and OpenBao."""

from support.client_suite import ClientSuite


class TestRealServers(ClientSuite):
    pass
