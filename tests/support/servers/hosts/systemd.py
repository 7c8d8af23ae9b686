"""A fake of `systemctl` and `systemd-run` for the hosts of `namespaces.py`: `systemd.py PROGRAM ARGUMENT...`.

It applies a service's user, directories, variables and seccomp rules, and waits for its readiness notification.
"""

import os
import pwd
import signal
import socket
import subprocess
import sys
from pathlib import Path

from support.harness.faults.unit_sandbox import read_service_section, restrict_process

UNIT = Path("/etc/systemd/system/strongroom.service")
PID_FILE = Path("/run/strongroom.pid")
JOURNAL = Path("/var/log/journal.log")
_DIRECTORIES = {"StateDirectory": "/var/lib", "LogsDirectory": "/var/log", "RuntimeDirectory": "/run"}
_START_TIMEOUT_SECONDS = 180


def start_process(directives, command, output=None, **variables):
    user = pwd.getpwnam(directives["User"])
    for name in _DIRECTORIES.keys() & directives.keys():
        directory = Path(_DIRECTORIES[name], directives[name])
        directory.mkdir(int(directives.get(f"{name}Mode", "755"), 8), exist_ok=True)
        os.chown(directory, user.pw_uid, user.pw_gid)
    if (file := Path(directives.get("EnvironmentFile", "").removeprefix("-"))).is_file():
        variables |= dict(line.split("=", 1) for line in file.read_text().splitlines())
    return subprocess.Popen(
        command, env={"PATH": os.defpath, "HOME": user.pw_dir, **variables}, cwd="/", start_new_session=True,
        user=user.pw_uid, group=user.pw_gid, extra_groups=[], stdin=subprocess.DEVNULL, stdout=output, stderr=output,
    )  # fmt: skip


def start_service():
    directives = read_service_section(UNIT)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications, JOURNAL.open("ab") as journal:
        notifications.bind("\0notify")
        notifications.settimeout(_START_TIMEOUT_SECONDS)
        restrict_process(directives)
        process = start_process(directives, directives["ExecStart"].split(), journal, NOTIFY_SOCKET="@notify")
        while b"READY=1" not in notifications.recv(4096):
            pass
    PID_FILE.write_text(str(process.pid))


def main():
    match sys.argv[1:]:
        case ["systemctl", "daemon-reload"]:
            subprocess.run(["systemd-analyze", "verify", "--man=no", UNIT], check=True)
        case ["systemctl", "is-active", "--quiet", "strongroom"]:
            sys.exit(0 if PID_FILE.exists() else 3)
        case ["systemctl", "reload", "strongroom"]:
            os.kill(int(PID_FILE.read_text()), signal.SIGHUP)
        case ["systemctl", "enable", "--now", "strongroom"]:
            start_service()
        case ["systemctl", "cat" | "show", *_]:
            Path("/run/systemd/system").mkdir(parents=True, exist_ok=True)  # `systemd-run` reads the unit itself
        case ["systemd-run", *words]:
            start = next(index for index, word in enumerate(words) if word.startswith("/"))
            sys.exit(start_process(read_service_section(UNIT), words[start:]).wait())
        case words:
            sys.exit(f"not implemented: {words}")


if __name__ == "__main__":
    main()
