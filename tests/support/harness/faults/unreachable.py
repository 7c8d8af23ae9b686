"""Paths that exist but cannot be inspected, for root as for any other user."""

import ctypes
import os
from contextlib import contextmanager

CAPABILITY_VERSION_3 = 0x20080522
DAC_CAPABILITIES = 0b110  # CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH


def create_loop(path):
    """Create a link to itself, on which `stat` fails with ELOOP, and return its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(path.name)
    return path


@contextmanager
def restrict(path, mode=0):
    """Set a path's mode, and make it binding for this thread and the threads that it starts."""
    previous_mode = path.stat().st_mode
    path.chmod(mode)
    try:
        with _drop_capabilities():
            yield
    finally:
        path.chmod(previous_mode)


@contextmanager
def _drop_capabilities():
    if os.geteuid() != 0:
        yield
        return
    libc = ctypes.CDLL(None)
    header = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable, for two words of capabilities
    assert libc.capget(header, sets) == 0
    effective = sets[0]
    sets[0] &= ~DAC_CAPABILITIES
    assert libc.capset(header, sets) == 0
    try:
        yield
    finally:
        sets[0] = effective
        assert libc.capset(header, sets) == 0
