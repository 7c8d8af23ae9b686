"""Pack a tree as a .deb or a tarball, and write checksums."""

import hashlib
from pathlib import Path

from packager.commands import FILES, GLIBC_MINOR_MIN, PROJECT, Architecture, link_tree, run, write_file
from packager.tree import render_script, write_system_files


def build_deb(tree: Path, version: str, architecture: Architecture) -> Path:
    """Build the Debian package beside the tree."""
    root = tree.with_name("deb")
    link_tree(tree, root / "usr/lib/strongroom/unpacked")
    write_system_files(root / "usr", "/usr")
    (root / "usr/bin/strongroom").symlink_to("../lib/strongroom/current/bin/strongroom")
    write_file(root / "usr/share/doc/strongroom/copyright", (PROJECT / "LICENSE").read_text())

    files = sorted(path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    write_file(root / "DEBIAN/md5sums", _format_checksums(root, files, "md5"))  # for `dpkg --verify`
    control = (
        (FILES / "control")
        .read_text()
        .format(
            version=version,
            architecture=architecture.debian,
            size_kib=sum(path.stat().st_size // 1024 + 1 for path in files),
            glibc_minor=GLIBC_MINOR_MIN,
        )
    )
    write_file(root / "DEBIAN/control", control)
    for name in ("postinst", "prerm", "postrm"):
        write_file(root / "DEBIAN" / name, render_script(name))
    run("chmod", "-R", "a-s", root)  # directories inherit the setgid bit of a shared checkout
    archive = tree.with_name(f"strongroom_{version}_{architecture.debian}.deb")
    run("dpkg-deb", "--root-owner-group", "-Zzstd", "-z6", "--build", root, archive)
    return archive


def build_tarball(tree: Path, version: str, architecture: Architecture) -> Path:
    """Build the tarball beside the tree."""
    archive = tree.with_name(f"strongroom-{version}-linux-{architecture.machine}.tar.gz")
    options = ("--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--hard-dereference")
    rename = f"--transform=s/^{tree.name}/strongroom-{version}/S"
    run("tar", "-czf", archive, *options, rename, "-C", tree.parent, tree.name)
    return archive


def write_checksums(directory: Path) -> None:
    """Write the checksums of a directory's files, for `sha256sum --check`."""
    target = directory / "SHA256SUMS"
    files = sorted(path for path in directory.iterdir() if path.is_file() and path != target)
    target.write_text(_format_checksums(directory, files, "sha256"))


def _format_checksums(directory: Path, files: list[Path], algorithm: str) -> str:
    return "".join(
        f"{hashlib.new(algorithm, path.read_bytes()).hexdigest()}  {path.relative_to(directory)}\n" for path in files
    )
