"""Show the product's modules the Python of another system. Put this directory on PYTHONPATH, and set LAPTOP_PLATFORM.

They see another `sys.platform`, cannot import what that system lacks or does not install, and miss its absent
functions and constants. The standard library, pytest and the tests are unaffected. The kernel is still Linux.
"""

import builtins
import os
import sys

_LINUX_ONLY = {
    "os": "memfd_create eventfd pidfd_open pipe2 fdatasync posix_fallocate sched_getaffinity waitid getrandom O_TMPFILE O_PATH",
    "signal": "sigwaitinfo sigtimedwait pidfd_send_signal SIGPWR SIGRTMIN",
    "socket": "SO_PEERCRED SOCK_CLOEXEC SOCK_NONBLOCK TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK TCP_CORK",
    "time": "CLOCK_BOOTTIME",
}
_POSIX_ONLY = {
    "os": """fchmod fchown chown fork killpg getuid geteuid getgid getpgrp tcgetpgrp ctermid posix_spawn uname mkfifo
        O_DIRECTORY O_NOFOLLOW O_NONBLOCK O_CLOEXEC WUNTRACED WIFSTOPPED POSIX_SPAWN_OPEN""",
    "signal": """pthread_sigmask sigwait alarm SIGHUP SIGQUIT SIGKILL SIGPIPE SIGALRM SIGUSR1 SIGUSR2 SIGCHLD SIGCONT
        SIGSTOP SIGTSTP SIGWINCH SIGXFSZ""",
    "socket": "AF_UNIX SO_REUSEPORT",
    "time": "clock_gettime CLOCK_MONOTONIC tzset",
}
_PLATFORM = os.environ["LAPTOP_PLATFORM"]
_MISSING_MODULES = set(os.environ["LAPTOP_MISSING_MODULES"].split())
if _PLATFORM == "win32":
    _MISSING_MODULES |= {"fcntl", "grp", "pty", "pwd", "resource", "syslog", "termios", "tty"}
_PACKAGES = tuple(os.environ.get("LAPTOP_PACKAGES", "strongroom_").split())
"""The prefixes of the affected modules. Test suites narrow them, because they run a server in the same process."""
if "LAPTOP_PACKAGES" in os.environ:
    del os.environ["PYTHONPATH"]  # the servers that a test suite starts need Linux
_real_import = builtins.__import__


class _ModuleView:
    def __init__(self, name):
        hidden = _LINUX_ONLY.get(name, "").split() + (_POSIX_ONLY.get(name, "").split() if _PLATFORM == "win32" else [])
        vars(self).update(_name=name, _hidden=hidden)

    def __setattr__(self, attribute, value):
        setattr(sys.modules[self._name], attribute, value)

    def __getattr__(self, attribute):
        if attribute in self._hidden:
            raise AttributeError(f"module {self._name!r} has no attribute {attribute!r}")
        if (self._name, attribute) == ("sys", "platform"):
            return _PLATFORM
        return getattr(sys.modules[self._name], attribute)


def _import(name, globals=None, locals=None, fromlist=(), level=0):  # noqa: A002 -- the signature of __import__
    is_product = (globals or {}).get("__name__", "").startswith(_PACKAGES)
    if is_product and name.partition(".")[0] in _MISSING_MODULES:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    module = _real_import(name, globals, locals, fromlist, level)
    return _ModuleView(name) if is_product and name in {"sys", *_LINUX_ONLY} else module


builtins.__import__ = _import
