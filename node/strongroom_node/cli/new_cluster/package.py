"""Check the file of `-package`, and copy it beside each host's install script."""

import gzip
import io
import tarfile
import zlib
from contextlib import suppress
from typing import Final

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.directory import InputFile, OutputDirectory
from strongroom_node.cli.new_cluster.settings import DEB_FILE, PACKAGE_FILES, TARBALL_FILE, ClusterSettings

_AR_MAGIC: Final = b"!<arch>\n"
_AR_HEADER_BYTES: Final = 60
_AR_SIZE_FIELD: Final = slice(48, 58)


def stage_package(directory: OutputDirectory, settings: ClusterSettings, requested: InputFile | None) -> bool:
    """Stage the requested package, or that of an earlier run, and return whether there is one. Raises UsageFailed."""
    if requested is not None and settings.is_local:
        raise UsageFailed("-local installs nothing, so it cannot be combined with -package")
    package = requested or directory.read_input(DEB_FILE) or directory.read_input(TARBALL_FILE)
    package_name = "" if package is None else _identify_package(package)
    for prefix in ("", *(f"{host}/" for host in settings.hosts)):
        for name in PACKAGE_FILES:
            if package is not None and name == package_name:
                directory.stage_file(prefix + name, package.content)
            elif not directory.is_edited(prefix + name):
                directory.stage_deletion(prefix + name)
            elif package is not None:
                raise UsageFailed(f"{directory.path / prefix / name} is a second package; move it away")
    return package is not None


def _identify_package(package: InputFile) -> str:
    """Return the name under which install.sh expects a package."""
    if _is_complete_deb(package.content):
        return DEB_FILE
    if _is_complete_tarball(package.content):
        return TARBALL_FILE
    raise UsageFailed(f"{package.name} is truncated, or is not a .deb or .tar.gz from `make package`")


def _is_complete_deb(content: bytes) -> bool:
    """Check that the `ar` archive of deb(5) includes all of its data member."""
    if not content.startswith(_AR_MAGIC + b"debian-binary"):
        return False
    offset = len(_AR_MAGIC)
    while (header := content[offset : offset + _AR_HEADER_BYTES])[_AR_SIZE_FIELD].strip().isdigit():
        offset += _AR_HEADER_BYTES + int(header[_AR_SIZE_FIELD])
        if header.startswith(b"data.tar"):
            return offset <= len(content)
        offset += offset % 2
    return False


def _is_complete_tarball(content: bytes) -> bool:
    """Check the archive's checksum, and that it has the installer, which an archive of the source lacks."""
    with (
        suppress(OSError, EOFError, zlib.error, tarfile.TarError),
        gzip.open(io.BytesIO(content)) as stream,
        tarfile.open(fileobj=stream, mode="r:") as archive,
    ):
        has_installer = any(member.name.partition("/")[2] == "install" for member in archive)
        stream.seek(0, io.SEEK_END)
        return has_installer
    return False
