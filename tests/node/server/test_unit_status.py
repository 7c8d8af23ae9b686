import pytest

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.process.notify import build_status_message
from strongroom_node.registration.registry import ServiceState
from strongroom_node.server.unit_status import WATCHDOG_VARIABLE, format_status, read_watchdog_seconds


def test_watchdog_is_armed_only_by_a_unit_that_requests_it_and_has_no_timeout_of_its_own():
    assert read_watchdog_seconds({}) == read_watchdog_seconds({WATCHDOG_VARIABLE: "0"}) == 0
    assert read_watchdog_seconds({WATCHDOG_VARIABLE: "10"}) == 10
    assert read_watchdog_seconds({WATCHDOG_VARIABLE: "10", "WATCHDOG_USEC": "60000000"}) == 0


@pytest.mark.parametrize("text", ["9", "-1", "10m", "10.5"])
def test_invalid_watchdog_timeout_is_rejected(text):
    with pytest.raises(ConfigInvalid, match=WATCHDOG_VARIABLE):
        read_watchdog_seconds({WATCHDOG_VARIABLE: text})


def test_status_is_one_line_that_fits_a_datagram():
    standby = ServiceState(is_active=False, is_sealed=False, is_initialized=True)
    message = build_status_message(format_status(standby, ["disk_low", "a\nSTOPPING=1\udc80" + "\U0001f511" * 2000]))
    assert message.startswith("STATUS=standby; disk_low; a STOPPING=1 ")
    assert len(message.encode()) < 4096
