"""Build the .deb, the tarball, their SBOM and checksums. `make package` runs this module."""

import argparse
import fcntl
import os
import shutil
from pathlib import Path

from packager.archives import build_deb, build_tarball, write_checksums
from packager.commands import CACHE, PROJECT, detect_architecture, remove_matches, require_programs, run
from packager.runtime import prepare_runtime
from packager.tree import SBOM, build_tree

BUILDERS = {"deb": build_deb, "tarball": build_tarball}


def replace_results(directory: Path, files: list[Path]) -> None:
    """Replace the files of an earlier build, so that a pattern such as `*.deb` matches one file."""
    directory.mkdir(parents=True, exist_ok=True)
    remove_matches(directory, "strongroom_*.deb", "strongroom-*-linux-*.tar.gz", "strongroom-*.cdx.json")
    for file in files:
        print(shutil.move(file, directory))
    write_checksums(directory)


def main() -> None:
    """Build the tree, and pack or install it."""
    parser = argparse.ArgumentParser(prog="packager", description=__doc__)
    result = parser.add_mutually_exclusive_group()
    result.add_argument("--install", type=Path, metavar="PREFIX", help="install the tree instead of packing it")
    result.add_argument("--format", choices=BUILDERS, help="build only this format")
    parser.add_argument("--output", type=Path, default=PROJECT / "dist", help="the directory of the results")
    options = parser.parse_args()
    formats = [options.format] if options.format else list(BUILDERS)
    architecture = detect_architecture()
    require_programs("micromamba", "strip", *(["dpkg-deb"] if "deb" in formats and not options.install else []))
    os.umask(0o022)
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        remove_matches(CACHE, "staging")
        tree = CACHE / "staging/tree"
        version = build_tree(prepare_runtime(architecture), tree)
        if options.install:
            print(run("sh", tree / "install", options.install.absolute()), end="")
        else:
            archives = [BUILDERS[name](tree, version, architecture) for name in formats]
            sbom = shutil.copy(tree / SBOM, tree.with_name(f"strongroom-{version}.cdx.json"))
            replace_results(options.output, [*archives, sbom])
        remove_matches(CACHE, "staging")


if __name__ == "__main__":
    main()
