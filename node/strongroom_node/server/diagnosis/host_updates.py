"""Checks that the host's automatic updates do not restart the server. All hosts of a cluster get the same updates."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import list_matching
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.finding import Finding, warning

ETC: Final = Path("/etc")

_NEEDRESTART_EXCLUSION: Final = re.compile(r"(?m)^[^#\n]*\bqr\W[^#\n]*strongroom")
_APT_REBOOT: Final = re.compile(r'(?mi)^\s*(?:Unattended-Upgrade::)?Automatic-Reboot\s+"(\w*)"')
_APT_TRUE: Final = frozenset({"1", "enable", "on", "true", "with", "yes"})
_APT_FILE_NAME: Final = re.compile(r"[\w-]+|[\w.-]+\.conf")
"""APT ignores other files in `apt.conf.d`, such as `50unattended-upgrades.ucf-dist`."""

_DNF_REBOOT: Final = re.compile(r"(?m)^reboot\s*=\s*when-")
_REBOOT_TEXT: Final = "{program} may reboot this host after an update, and the node then stays sealed"


def check_host_updates(config: ServerConfig) -> Iterator[Finding]:
    """Check needrestart's exclusions, and under the Shamir seal also the automatic reboots of APT and DNF."""
    needrestart_file = ETC / "needrestart/needrestart.conf"
    drop_in_directory = ETC / "needrestart/conf.d"
    if (text := _read_files(needrestart_file)) and not _NEEDRESTART_EXCLUSION.search(
        text + _read_files(*_list_files(drop_in_directory, "*.conf"))
    ):
        yield warning(
            "updates",
            "needrestart may restart the server on all hosts after an update of Python, OpenSSL or glibc",
            f"Run `strongroom deploy-files`, and copy deploy/systemd/needrestart.conf to {drop_in_directory}"
            "/strongroom.conf.",
        )
    if any(seal.type != "shamir" and not seal.disabled for seal in config.seals):
        return
    apt_files = [path for path in _list_files(ETC / "apt/apt.conf.d", "*") if _APT_FILE_NAME.fullmatch(path.name)]
    apt_values = _APT_REBOOT.findall(_read_files(*apt_files, ETC / "apt/apt.conf"))
    if apt_values and apt_values[-1].lower() in _APT_TRUE:
        repair = f'Set Unattended-Upgrade::Automatic-Reboot "false" in {ETC}/apt/apt.conf.d, or use auto-unseal.'
        yield warning("updates", _REBOOT_TEXT.format(program="unattended-upgrades"), repair)
    if _DNF_REBOOT.search(_read_files(dnf_file := ETC / "dnf/automatic.conf")):
        repair = f"Set reboot = never in {dnf_file}, or use auto-unseal."
        yield warning("updates", _REBOOT_TEXT.format(program="dnf-automatic"), repair)


def _list_files(directory: Path, pattern: str) -> list[Path]:
    with suppress(OSError):  # only root may read some of these directories
        return list_matching(directory, pattern)
    return []


def _read_files(*paths: Path) -> str:
    """Concatenate the files that exist and are readable."""
    text = ""
    for path in paths:
        with suppress(OSError):
            text += path.read_text(errors="replace") + "\n"
    return text
