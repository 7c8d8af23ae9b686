"""Add Strongroom, its installer, the licenses and the SBOM to a copy of the runtime."""

import json
import re
from importlib.metadata import distributions
from pathlib import Path

from packager.commands import FILES, PROJECT, link_tree, remove_matches, run, write_file
from packager.runtime import SITE_PACKAGES, STANDARD_LIBRARY, Runtime
from packager.sbom import build_sbom

SBOM = "sbom.cdx.json"

_SYSTEMD = PROJECT / "deploy/systemd"
_SYSTEM_FILES = {
    "strongroom-backup.service": "lib/systemd/system/strongroom-backup.service",
    "strongroom-backup.sh": "lib/strongroom/strongroom-backup.sh",
    "strongroom-backup.timer": "lib/systemd/system/strongroom-backup.timer",
    "strongroom-diagnose": "bin/strongroom-diagnose",
    "strongroom.service": "lib/systemd/system/strongroom.service",
    "sysusers.conf": "lib/sysusers.d/strongroom.conf",
}
_LICENSE_NAME = re.compile(r"licen[cs]e|copying|notice", re.IGNORECASE)


def build_tree(runtime: Runtime, tree: Path) -> str:
    """Build the tree in a new directory, and return its version."""
    link_tree(runtime.tree, tree)
    site_packages = tree / SITE_PACKAGES
    runtime.install_requirements(site_packages, PROJECT)
    remove_matches(site_packages, "bin", "*.dist-info/direct_url.json")  # both name directories of the build
    runtime.compile_modules(tree, *site_packages.glob("strongroom_*"))

    # Under this name, Python imports only from these paths, not from PYTHONPATH or the user's home, which is the
    # server's data directory. Unlike -I, that also holds for the server's children.
    (tree / "python").symlink_to("bin/python3")
    write_file(tree / "python._pth", f"{STANDARD_LIBRARY}\n{STANDARD_LIBRARY}/lib-dynload\n{SITE_PACKAGES}\n")

    sbom = build_sbom(site_packages, json.loads(runtime.conda_records.read_text()))
    version = sbom["metadata"]["component"]["version"]
    write_file(tree / SBOM, json.dumps(sbom, indent=2) + "\n")
    write_file(tree / "VERSION", version + "\n")
    write_file(tree / "install", render_script("install"))
    write_file(tree / "needrestart.conf", (_SYSTEMD / "needrestart.conf").read_text())
    write_system_files(tree / "system", "/usr/local")
    _collect_licenses(site_packages, tree / "licenses")
    write_file(tree / "licenses/NOTICE", (FILES / "NOTICE").read_text())
    run("chmod", "-R", "u+w,go=u-w,a-s", tree)
    return version


def render_script(name: str) -> str:
    """Return a script with the shared functions inlined: `postrm` runs when the package's files are gone."""
    return (FILES / name).read_text().replace(". ./builds.sh\n", (FILES / "builds.sh").read_text())


def write_system_files(directory: Path, prefix: str) -> None:
    """Write the units and their scripts to a directory that will be installed as `prefix`."""
    for source, target in _SYSTEM_FILES.items():
        text = (_SYSTEMD / source).read_text()
        write_file(directory / target, re.sub(r"/usr/local(?=/(bin|lib)/strongroom)", prefix, text))


def _collect_licenses(site_packages: Path, licenses: Path) -> None:
    for distribution in distributions(path=[str(site_packages)]):
        directory = licenses / distribution.name
        if directory.exists():  # conda has supplied them
            continue
        files = [file for file in distribution.files or () if file.parts[0].endswith(".dist-info")]
        texts = [file for file in files if _LICENSE_NAME.search(str(file))]
        # A wheel without a license file declares its license in the metadata.
        for file in texts or [file for file in files if file.name == "METADATA"]:
            target = directory / "/".join(file.parts[1:]).removeprefix("licenses/")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(file.read_binary())
