"""The server process: from flags and configuration to a running node, through to shutdown."""

from strongroom_node.server.start import run

__all__ = ["run"]
