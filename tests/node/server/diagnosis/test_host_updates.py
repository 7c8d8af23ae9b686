"""Diagnosis of automatic updates that would restart the server."""

import pytest
from support.harness.manual import PROJECT

from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.server.diagnosis import CHECKS, host_updates

EXCLUSION = (PROJECT / "deploy/systemd/needrestart.conf").read_text()
NEEDRESTART = {"needrestart/needrestart.conf": "$nrconf{override_rc} = {\n    qr(^dbus) => 0,\n};\n"}
APT_FILE = "apt/apt.conf.d/50unattended-upgrades"
APT_REBOOT = 'Unattended-Upgrade::Automatic-Reboot "true";\n'
DNF_REBOOT = {"dnf/automatic.conf": "[commands]\nreboot = when-needed\n"}


@pytest.fixture
def list_programs(tmp_path, monkeypatch):
    """Return a function that writes files below /etc, and lists the programs that the check warns about."""
    monkeypatch.setattr(host_updates, "ETC", tmp_path)

    def run_check(files, *seals):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        return [finding.text.split()[0] for finding in CHECKS["updates"][0](ServerConfig(seals=seals))]

    return run_check


@pytest.mark.parametrize(
    ("files", "programs"),
    [
        ({}, []),
        (NEEDRESTART, ["needrestart"]),
        (NEEDRESTART | {"needrestart/conf.d/strongroom.conf": EXCLUSION}, []),
        (NEEDRESTART | {"needrestart/conf.d/site.conf": "push @{$nrconf{blacklist_rc}}, qr/^strongroom/;"}, []),
        ({"needrestart/needrestart.conf": "$nrconf{override_rc} = {\n    qr(^strongroom) => 0,\n};"}, []),
        (NEEDRESTART | {"needrestart/conf.d/strongroom.conf.disabled": EXCLUSION}, ["needrestart"]),
        (NEEDRESTART | {"needrestart/conf.d/strongroom.conf": EXCLUSION.replace("\n$", "\n# $")}, ["needrestart"]),
        ({APT_FILE: APT_REBOOT}, ["unattended-upgrades"]),
        ({APT_FILE: 'Unattended-Upgrade {\n  Automatic-Reboot "Yes";\n};'}, ["unattended-upgrades"]),
        ({APT_FILE: f'//{APT_REBOOT}Unattended-Upgrade::Automatic-Reboot-WithUsers "true";'}, []),
        ({APT_FILE: APT_REBOOT, "apt/apt.conf.d/99site.conf": APT_REBOOT.replace("true", "false")}, []),
        ({f"{APT_FILE}.ucf-old": APT_REBOOT}, []),
        (DNF_REBOOT, ["dnf-automatic"]),
        ({"dnf/automatic.conf": "[commands]\n# reboot = when-needed\nreboot = never\n"}, []),
    ],
)
def test_programs_that_would_restart_a_shamir_node_are_reported(list_programs, files, programs):
    assert list_programs(files) == programs


@pytest.mark.parametrize(("is_disabled", "count"), [(False, 1), (True, 3)])
def test_reboots_are_not_reported_with_auto_unseal(list_programs, is_disabled, count):
    files = NEEDRESTART | DNF_REBOOT | {APT_FILE: APT_REBOOT}
    assert len(list_programs(files, SealConfig(type="static", disabled=is_disabled))) == count
