"""Isolate a program that needs fixed ports or mounts, but no systemd.

Below `ISOLATE`, it has no network but its own, its mounts are private, and every process ends with it.
"""

import os
import socket
import subprocess
from pathlib import Path

ISOLATE = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")


def start_loopback() -> None:
    """Enable loopback, after checking that this process runs below `ISOLATE`."""
    assert os.getpid() == 1
    assert [name for _, name in socket.if_nameindex()] == ["lo"]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def install_program(directory: Path, name: str, script: str) -> None:
    """Write a shell script to the directory's `bin`."""
    program = directory / "bin" / name
    program.parent.mkdir(exist_ok=True)
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
