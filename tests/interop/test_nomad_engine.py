"""The `nomad` engine against a real Nomad server, with mutual TLS."""

import pytest
from support.servers.nomad import running_nomad
from support.suites.nomad_suite import NomadSuite

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def nomad():
    with running_nomad() as agent:
        yield agent.bootstrap()


class TestRealNomad(NomadSuite):
    pass
