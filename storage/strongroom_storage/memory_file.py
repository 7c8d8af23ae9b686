"""Anonymous in-memory files (memfd_create(2)), for shared memory and for keys that OpenSSL reads only from a path."""

import ctypes
import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_NAME: Final = b"strongroom"
_MFD_CLOEXEC: Final = 1


def create_memory_file() -> int:
    """Create an empty file that has no name on any disk, and return its descriptor. Raises OSError.

    The call goes to the C library directly: Python builds that target an old glibc, such as conda-forge's, lack
    `os.memfd_create` even where the running system has it.
    """
    try:
        memfd_create = ctypes.CDLL(None, use_errno=True).memfd_create
    except AttributeError:
        raise OSError(errno.ENOSYS, "the C library has no memfd_create; glibc 2.27 or newer is required") from None
    descriptor = int(memfd_create(_NAME, _MFD_CLOEXEC))
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"memfd_create failed: {os.strerror(number)}")
    return descriptor


@contextmanager
def expose_as_file(content: bytes) -> Iterator[str]:
    """Yield a path from which this process can read `content` until the block exits. Raises OSError."""
    descriptor = create_memory_file()
    try:
        os.write(descriptor, content)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.ftruncate(descriptor, 0)
        os.close(descriptor)


def check_memory_file_support() -> None:
    """Raise OSError with the cause if `expose_as_file` cannot work, as under a seccomp filter or without /proc."""
    with expose_as_file(b"") as path:
        if not os.access(path, os.F_OK):
            raise OSError(errno.ENOENT, "/proc is not mounted")
