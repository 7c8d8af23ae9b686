"""The server process: from flags and configuration to a running node, through to shutdown."""
