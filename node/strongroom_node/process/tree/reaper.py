"""The parent process of one program, which adopts, reaps and stops the program's descendants.

It has no other children, so everything below it belongs to the program. It starts with all signals blocked, and its
argument is the descriptor of a socket to its supervisor.
"""

import errno
import json
import math
import os
import select
import signal
import sys
import time
from contextlib import suppress
from typing import Final, NoReturn

from strongroom_node.process.tree.execution import execute_program
from strongroom_node.process.tree.protocol import MESSAGE, ReaperCommand, ReaperReport, StartRequest
from strongroom_node.process.tree.table import (
    ProcessEntry,
    find_foreground_members,
    find_subtrees,
    list_processes,
    signal_process,
)

SCAN_INTERVAL_SECONDS: Final = 0.1
"""How often the process table is read during a stop. The kernel does not report an adoption."""
KILL_TIMEOUT_SECONDS: Final = 10.0
"""A process that outlasts SIGKILL for this long belongs to another user, or hangs in the kernel."""
_READ_BYTES: Final = 65536
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36


def _set_process_option(option: int, value: int) -> bool:
    if sys.platform != "linux":
        return False
    import ctypes  # noqa: PLC0415 -- only Linux needs it

    return bool(ctypes.CDLL(None).prctl(option, ctypes.c_ulong(value), 0, 0, 0) == 0)


def _become_program(request: StartRequest, error_pipe: int) -> NoReturn:
    try:
        _set_process_option(_PR_SET_PDEATHSIG, signal.SIGKILL)
        if request.has_own_group:
            os.setpgid(0, 0)
        if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, request.blocked_signals)
        execute_program(request.path, request.arguments, request.environment)
    except (OSError, ValueError) as error:
        os.write(error_pipe, b"%d" % getattr(error, "errno", errno.EINVAL))
    finally:
        os._exit(126)


def _start_program(request: StartRequest) -> int:
    """Start the program in the supervisor's session, and return its process ID. Raises OSError."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        _become_program(request, writer)
    os.setsid()  # so that this process survives a SIGKILL for the job, and has no effect on job control
    os.close(writer)
    if error_number := os.read(reader, _READ_BYTES):
        os.waitpid(pid, 0)
        raise OSError(int(error_number), "")
    if not request.has_own_group:
        for number in signal.sigpending() & {signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP}:
            os.kill(pid, number)  # the key was pressed before the program existed
    return pid


class _Reaper:
    def __init__(self, channel: int) -> None:
        self._channel = channel
        self._input = b""
        self._is_connected = True
        self._adopts_orphans = _set_process_option(_PR_SET_CHILD_SUBREAPER, 1)
        self._pid: int | None = None  # None once the program is reaped, when its ID may be reused
        self._group_id: int | None = None
        self._stop_signal = 0
        self._kill_deadline = math.inf
        self._shell_grace_seconds = 0.0
        self._shell_deadline = math.inf
        self._shell_members: list[ProcessEntry] = []
        self._members: list[ProcessEntry] = []
        self._signalled: set[tuple[int, str]] = set()

    def run(self) -> None:
        """Start the program, and return when no process is left or the supervisor releases them."""
        while b"\n" not in self._input:
            self._receive_input()
            if not self._is_connected:
                return
        line, _, self._input = self._input.partition(b"\n")
        request = StartRequest(*json.loads(line))
        self._shell_grace_seconds = request.shell_grace_seconds
        signal.signal(signal.SIGCHLD, lambda *_: None)
        try:
            self._pid = _start_program(request)
        except OSError as error:
            self._send_report(ReaperReport.FAILED, error.errno or 0)
            return
        self._group_id = self._pid if request.has_own_group else None
        self._send_report(ReaperReport.STARTED, self._pid)
        self._supervise_tree()

    def _supervise_tree(self) -> None:
        wakeup_reader, wakeup_writer = os.pipe()
        os.set_blocking(wakeup_writer, False)
        signal.set_wakeup_fd(wakeup_writer, warn_on_full_buffer=False)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})
        poller = select.poll()
        for descriptor in (self._channel, wakeup_reader):
            poller.register(descriptor, select.POLLIN)
        while self._apply_commands():
            has_children = self._reap_children()
            if self._stop_signal:
                self._continue_stop()
            if not has_children and not self._members:
                return
            if time.monotonic() > self._kill_deadline:
                self._send_report(ReaperReport.ABANDONED, 0)
                return
            ready = dict(poller.poll(SCAN_INTERVAL_SECONDS * 1000 if self._stop_signal else None))
            if wakeup_reader in ready:
                os.read(wakeup_reader, _READ_BYTES)
            if self._channel in ready:
                self._receive_input()
                if not self._is_connected:
                    poller.unregister(self._channel)
                    self._start_stop(signal.SIGKILL)

    def _receive_input(self) -> None:
        try:
            chunk = os.read(self._channel, _READ_BYTES)
        except ConnectionError:
            chunk = b""
        self._input += chunk
        self._is_connected = bool(chunk)

    def _send_report(self, report: ReaperReport, number: int) -> None:
        with suppress(ConnectionError):
            os.write(self._channel, MESSAGE.pack(report, number))

    def _apply_commands(self) -> bool:
        """Apply the received commands, and return whether the tree is still supervised."""
        while len(self._input) >= MESSAGE.size:
            command, number = MESSAGE.unpack_from(self._input)
            self._input = self._input[MESSAGE.size :]
            if command == ReaperCommand.RELEASE:
                return False
            if command == ReaperCommand.STOP:
                self._start_stop(number)
            else:
                self._signal_program(number)
        return True

    def _signal_program(self, number: int) -> None:
        if self._pid is not None:
            with suppress(OSError):
                (os.kill if self._group_id is None else os.killpg)(self._pid, number)

    def _reap_children(self) -> bool:
        """Reap the children that have exited, and return whether any is left."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG | os.WUNTRACED)
            except ChildProcessError:
                return False
            if pid == 0:
                return True
            if pid == self._pid and os.WIFSTOPPED(status):
                self._send_report(ReaperReport.SUSPENDED, os.WSTOPSIG(status))
            elif pid == self._pid:
                self._pid = None
                self._send_report(ReaperReport.EXITED, os.waitstatus_to_exitcode(status))

    def _scan_members(self) -> None:
        own_pid = os.getpid()
        previous_members = {entry.identity for entry in self._members}

        def is_root(entry: ProcessEntry) -> bool:
            if self._adopts_orphans:
                return entry.parent_pid == own_pid
            return entry.pid == self._pid or entry.identity in previous_members

        self._members = find_subtrees(list_processes(), is_root=is_root)

    def _start_stop(self, number: int) -> None:
        """Signal the program now, and each shell and its foreground command later, because a shell forwards no signal.

        Any other parent may stop its children in its own way, as a server does that drains its workers.
        """
        if self._stop_signal == signal.SIGKILL:
            return
        self._stop_signal = number
        if number == signal.SIGKILL:
            self._kill_deadline = time.monotonic() + KILL_TIMEOUT_SECONDS
        self._scan_members()
        self._shell_deadline = time.monotonic() + self._shell_grace_seconds
        self._shell_members = find_foreground_members(self._members)
        self._signal_program(number)
        for entry in self._members:
            if self._pid is not None and (entry.pid == self._pid or entry.group_id == self._group_id):
                self._signalled.add(entry.identity)
            signal_process(entry, signal.SIGCONT)  # a suspended process handles no signal

    def _continue_stop(self) -> None:
        """Signal each process whose parent has exited. The commands of a shell's trap are left to complete."""
        self._scan_members()
        pids = {entry.pid for entry in self._members}
        for entry in self._members:
            if self._stop_signal == signal.SIGKILL:
                signal_process(entry, signal.SIGKILL)
            elif entry.parent_pid not in pids:
                self._signal_once(entry)
        if time.monotonic() >= self._shell_deadline:
            identities = {entry.identity for entry in self._members}
            for entry in self._shell_members:
                if entry.identity in identities:
                    self._signal_once(entry)

    def _signal_once(self, entry: ProcessEntry) -> None:
        if entry.identity not in self._signalled:  # many servers skip their cleanup after a second signal
            self._signalled.add(entry.identity)
            signal_process(entry, self._stop_signal)


if __name__ == "__main__":
    os.set_inheritable(int(sys.argv[1]), False)
    _Reaper(int(sys.argv[1])).run()
    os._exit(0)  # the supervisor is waiting, and nothing needs to be finalized
