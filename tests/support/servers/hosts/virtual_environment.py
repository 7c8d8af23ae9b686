"""Boot a host on which pip has installed Strongroom in /opt/strongroom.

A release before 0.10.0 gets Debian's Python, as its users had. Later code needs a later one, and gets conda-forge's.
"""

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from support.servers.hosts.host import Host
from support.servers.hosts.network import Network
from support.servers.hosts.roots import add_layer, add_packages, build_host_layers
from support.servers.released import PROJECT, RELEASE_COMMITS

from packager.conda import PYTHON_VERSION

_INSTALL_PYTHON = f"""[ ! -e /mnt/index.pem ] || export MAMBA_SSL_VERIFY=/mnt/index.pem
install /mnt/micromamba /tmp
/tmp/micromamba create --yes --quiet --root-prefix /tmp/mamba --prefix /opt/python -c conda-forge python={PYTHON_VERSION}
rm -r /tmp/micromamba /tmp/mamba
ln -s /opt/python/bin/python3 /usr/local/bin/
"""
_INSTALL_DEPENDENCIES = """[ ! -e /mnt/index.pem ] || export PIP_CERT=/mnt/index.pem
python3 -m venv /opt/strongroom
/opt/strongroom/bin/pip install --no-cache-dir -r /mnt/build.lock
/opt/strongroom/bin/pip install --no-cache-dir --no-build-isolation --use-pep517 -r /mnt/image.lock
"""
_INSTALL_SOURCE = """mkdir /tmp/source; tar -xf /mnt/source.tar -C /tmp/source
/opt/strongroom/bin/pip install --quiet --no-cache-dir --no-index --no-build-isolation /tmp/source
rm -r /tmp/source
"""


def boot_with_virtual_environment(
    network: Network, name: str, commit: str | None = RELEASE_COMMITS["0.6.0"], packages: Sequence[str] = ()
) -> Host:
    """Boot a host with a commit, or with the working tree for None, and with its locked dependencies."""
    index_ca = {"index.pem": Path(os.environ["PIP_CERT"]).read_bytes()} if "PIP_CERT" in os.environ else {}
    if b'requires-python = ">=3.11' in _read_file(commit, "pyproject.toml"):
        layers = build_host_layers("bookworm", ["python3-venv"])
    else:
        micromamba = Path(shutil.which("micromamba")).read_bytes()
        layers = add_layer(build_host_layers("bookworm"), _INSTALL_PYTHON, {"micromamba": micromamba, **index_ca})
    locks = {lock: _read_file(commit, f"requirements/{lock}") for lock in ("build.lock", "image.lock")}
    layers = add_layer(layers, _INSTALL_DEPENDENCIES, locks | index_ca)
    if commit:
        layers = add_layer(layers, _INSTALL_SOURCE, {"source.tar": _run_git("archive", commit, ":!tests")})
    host = network.boot_layers(name, add_packages(layers, packages))
    if not commit:
        names = _run_git("ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests")
        command = ["tar", "-cf", host.path("/mnt/source.tar"), "--ignore-failed-read", "--null", "-T-"]
        subprocess.run(command, input=names, cwd=PROJECT, check=True)
        host.run(_INSTALL_SOURCE)
    return host


def _read_file(commit: str | None, name: str) -> bytes:
    return _run_git("show", f"{commit}:{name}") if commit else (PROJECT / name).read_bytes()


def _run_git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments], cwd=PROJECT)
