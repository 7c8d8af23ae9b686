"""The last step of a conversion: store the report, and put the result on hold."""

from typing import Any

from strongroom_node.core.hold import TakeoverHold
from strongroom_node.takeover.context import Conversion


def start_hold(conversion: Conversion, report: dict[str, Any]) -> None:
    """Store what `sys/takeover` returns."""
    conversion.run(TakeoverHold(conversion.target.barrier).start(report, conversion.now))
