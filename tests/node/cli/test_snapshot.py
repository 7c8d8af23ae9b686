"""`operator raft snapshot` writes a complete file or none, whatever fails in the server, network or disk."""

import errno
import gzip
import io
import json
import os
import socket
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_cluster.archive.layout import ArchiveOrigin, ChecksumAuthenticator
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.membership import Members
from strongroom_node.cli.backups.archive import CorruptArchive, read_archive
from strongroom_node.cli.formats import restore as restore_format
from strongroom_node.cli.progress import CountingReader, format_bytes
from strongroom_node.restore.report import HEADINGS, INTRODUCTION, iter_lines
from strongroom_node.sdk.response import build_warning_response
from strongroom_storage.backends.inmem import InmemBackend

SNAPSHOT = ("operator", "raft", "snapshot")
ORIGIN = ArchiveOrigin("1.15.2+x", "2026-01-02T03:04:05Z", 1_767_323_045, "the-id", "the-name", {"type": "shamir"}, 3)


def build_archive() -> bytes:
    backend = InmemBackend()
    backend.apply([(b"logical/%04d" % number, bytes([number % 256]) * 90) for number in range(400)])
    members = Members({"n1": "a:1", "n0": "b:1"})
    archive = ArchiveWriter(backend.open_read_view(), (77, 5), members, ORIGIN, ChecksumAuthenticator(bytes(32)))
    return b"".join(archive.iter_chunks())


ARCHIVE = build_archive()


def extract_files(data: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(data)) as tar_file:
        return {member.name: tar_file.extractfile(member).read() for member in tar_file}


def build_tar(files: dict[str, bytes], tar_format: int = tarfile.GNU_FORMAT, **options: object) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tar_format, **options) as tar_file:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            tar_file.addfile(info, io.BytesIO(content))
    return gzip.compress(buffer.getvalue())


def test_save_writes_a_private_file_and_restore_uploads_it(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/storage/raft/snapshot", ARCHIVE)
    vault.add_response("PUT", "sys/storage/raft/snapshot", status=204)
    vault.add_response("PUT", "sys/storage/raft/snapshot-force", status=204)
    path = tmp_path / "backup.snap"
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert path.read_bytes() == ARCHIVE
    assert path.stat().st_mode & 0o777 == 0o600
    assert [entry.name for entry in tmp_path.iterdir()] == ["backup.snap"]
    for flags in ([], ["-force"]):
        assert strongroom(*SNAPSHOT, "restore", *flags, str(path)).code == 0
        assert vault.requests[-1].body == ARCHIVE
    assert vault.paths()[-2:] == ["PUT sys/storage/raft/snapshot", "PUT sys/storage/raft/snapshot-force"]
    assert strongroom(*SNAPSHOT, "restore", "/nonexistent").code == 2


def test_restore_describes_the_restored_snapshot(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    for path in ("snapshot", "snapshot-force"):
        vault.add_response("PUT", f"sys/storage/raft/{path}", status=204)
    path = tmp_path / "backup.snap"
    path.write_bytes(ARCHIVE)
    success_message = (
        "Success! The snapshot taken at 2026-01-02T03:04:05Z from cluster the-name at index 77 has replaced"
    )
    outcome = strongroom(*SNAPSHOT, "restore", str(path))
    assert (outcome.out, outcome.err.startswith(success_message), "sealed" in outcome.err) == ("", True, False)
    assert "Tokens that were created after the snapshot are gone." in outcome.err
    assert "enable_unauthenticated_access" in outcome.err
    outcome = strongroom(*SNAPSHOT, "restore", "-force", str(path))
    assert outcome.err.startswith(success_message)
    assert 'On each node, run: "vault operator unseal"' in outcome.err.replace("\n", " ")
    path.write_bytes(b"something else")
    assert strongroom(*SNAPSHOT, "restore", str(path)).err.startswith("Success! The snapshot has replaced")


def test_save_to_a_missing_directory_is_reported(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/storage/raft/snapshot", ARCHIVE)
    outcome = strongroom(*SNAPSHOT, "save", "/nodir/x")
    assert outcome.err == "Error taking the snapshot: open /nodir/x: no such file or directory\n"


def test_failed_snapshot_save_does_not_overwrite_the_existing_file(
    strongroom, vault: FakeVault, tmp_path: Path
) -> None:
    vault.add_response("GET", "sys/storage/raft/snapshot", {"errors": ["no"]}, status=500)
    path = tmp_path / "backup.snap"
    path.write_text("old")
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 2
    assert path.read_text() == "old"


def test_save_follows_no_symlink_and_reuses_no_partial_file(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/storage/raft/snapshot", ARCHIVE)
    target, path, partial = tmp_path / "mine", tmp_path / "backup.snap", tmp_path / "backup.snap.incomplete"
    target.write_text("precious")
    partial.symlink_to(target)
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert (target.read_text(), path.read_bytes(), path.is_symlink()) == ("precious", ARCHIVE, False)
    partial.write_text("left by a crash, or laid out by somebody")
    partial.chmod(0o666)
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert path.stat().st_mode & 0o777 == 0o600


@contextmanager
def serve_once(response: bytes, *, hangs_up: bool = True) -> Iterator[str]:
    """Send one raw response, then close the connection or wait until the client closes it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(65536)
                connection.sendall(response)
                if not hangs_up:
                    connection.recv(1)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        thread.join(10)


OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


def encode_chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


@pytest.mark.parametrize("response", [
    CHUNKED + encode_chunk(ARCHIVE[:1000]), CHUNKED + encode_chunk(ARCHIVE)[:-100], CHUNKED + encode_chunk(ARCHIVE),
    OK + b"Content-Length: %d\r\n\r\n" % len(ARCHIVE) + ARCHIVE[:-10], OK + b"\r\n" + ARCHIVE[:-10],
    CHUNKED + encode_chunk(ARCHIVE[:1000]) + b"0\r\n\r\n", OK + b"\r\n",
], ids=range(7))  # fmt: skip
def test_truncated_download_fails_and_leaves_the_old_file(strongroom, tmp_path: Path, response: bytes) -> None:
    path = tmp_path / "backup.snap"
    path.write_text("old")
    with serve_once(response) as address:
        outcome = strongroom(*SNAPSHOT, "save", f"-address={address}", str(path))
    assert outcome.code == 2
    assert outcome.err.startswith("Error taking the snapshot: ")
    assert f"open {path}" not in outcome.err  # the error must not blame the file
    assert path.read_text() == "old"


@pytest.mark.parametrize(
    ("failure", "message"),
    [(OSError(errno.ENOSPC, "No space left on device"), "no space left on device"), (KeyboardInterrupt(), None)],
)
def test_save_leaves_no_file_after_a_full_disk_or_an_interrupt(
    strongroom, vault: FakeVault, tmp_path: Path, monkeypatch, failure: BaseException, message: str | None
) -> None:
    vault.add_response("GET", "sys/storage/raft/snapshot", ARCHIVE)

    def fsync(_descriptor: int) -> None:
        raise failure

    monkeypatch.setattr(os, "fsync", fsync)
    if message is None:
        with pytest.raises(KeyboardInterrupt):
            strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap"))
    else:
        assert message in strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap")).err
    assert list(tmp_path.iterdir()) == []


def test_stalled_download_is_reported_as_a_timeout(strongroom, tmp_path: Path) -> None:
    path = str(tmp_path / "a.snap")
    with serve_once(CHUNKED + encode_chunk(ARCHIVE[:1000]), hangs_up=False) as address:
        outcome = strongroom(*SNAPSHOT, "save", f"-address={address}", path, VAULT_CLIENT_TIMEOUT="200ms")
    assert "increase VAULT_CLIENT_TIMEOUT" in outcome.err


def test_save_accepts_chunked_and_close_delimited_responses(strongroom, tmp_path: Path) -> None:
    for response in (
        CHUNKED + encode_chunk(ARCHIVE[:500]) + encode_chunk(ARCHIVE[500:]) + b"0\r\n\r\n",
        OK + b"\r\n" + ARCHIVE,
    ):
        with serve_once(response) as address:
            assert strongroom(*SNAPSHOT, "save", f"-address={address}", str(tmp_path / "a.snap")).code == 0
        assert (tmp_path / "a.snap").read_bytes() == ARCHIVE


def test_invalid_download_is_left_as_an_incomplete_file(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    files = extract_files(ARCHIVE)
    for invalid in (
        b"all",
        build_tar({**files, "meta.json": b"{}"}),
        build_tar({**files, "other": b"x"}),
        ARCHIVE + b"x",
    ):
        vault.responses.clear()
        vault.add_response("GET", "sys/storage/raft/snapshot", invalid)
        outcome = strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap"))
        assert outcome.code == 2
        assert "incomplete snapshot" in outcome.err
        assert (tmp_path / "a.snap.incomplete").read_bytes() == invalid
        assert not (tmp_path / "a.snap").exists()


def test_restore_follows_at_most_one_redirect_and_uploads_the_whole_file_again(
    strongroom, vault: FakeVault, tmp_path: Path
) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(ARCHIVE)
    vault.add_response("PUT", "sys/storage/raft/snapshot", status=307, Location=f"{vault.address}/v1/there")
    vault.add_response("PUT", "there", status=204)
    assert strongroom(*SNAPSHOT, "restore", str(path)).code == 0
    assert vault.paths() == ["PUT sys/storage/raft/snapshot", "PUT there"]
    assert [request.body for request in vault.requests] == [ARCHIVE, ARCHIVE]
    assert vault.requests[1].headers["X-Vault-Token"]
    vault.responses.clear()
    for api_path in ("sys/storage/raft/snapshot", "there"):
        vault.add_response("PUT", api_path, status=307, Location=f"{vault.address}/v1/there")
    assert strongroom(*SNAPSHOT, "restore", str(path)).code == 2


def test_restore_prints_the_warning_of_the_server(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(ARCHIVE)
    vault.add_response("PUT", "sys/storage/raft/snapshot", status=204, **{"X-Strongroom-Warning": "It is on hold."})
    assert "* It is on hold." in strongroom(*SNAPSHOT, "restore", str(path)).err


PREVIEW = "sys/storage/raft/snapshot-preview"
PATHS = {"still_deleted": ["auth/userpass/users/zoë\x1b[2J"], "kept": [f"kv{number:02}/" for number in range(12)]}
TABLE_START = (
    "Still deleted, which only -exact undoes:   auth/userpass/users/zoë\\x1b[2J\n"
    "Younger than the snapshot, and kept:       kv00/"
)


@pytest.fixture
def snapshot_file(tmp_path: Path) -> str:
    (tmp_path / "a.snap").write_bytes(ARCHIVE)
    return str(tmp_path / "a.snap")


def test_cli_has_the_texts_of_the_servers_report() -> None:
    assert (restore_format.INTRODUCTION, restore_format.HEADINGS) == (INTRODUCTION, HEADINGS)


@pytest.mark.parametrize(
    ("status", "body", "last_path"),
    [
        (200, {"data": PATHS}, f"\n{' ' * 43}kv11/\n"),
        (403, {"errors": ["permission denied"]}, "kv09/, 2 more in sys/storage/raft/snapshot-report\n"),
        (200, b"<html>", "kv09/, 2 more in sys/storage/raft/snapshot-report\n"),
    ],
)
def test_restore_prints_the_introduction_and_then_the_whole_report_or_its_summary(
    strongroom, vault: FakeVault, snapshot_file: str, status: int, body: object, last_path: str
) -> None:
    warning = "\n".join([INTRODUCTION, *iter_lines(PATHS, is_summary=True), "It is on hold."])
    vault.add_response("PUT", "sys/storage/raft/snapshot", status=204, **build_warning_response(warning).headers)
    vault.add_response("GET", "sys/storage/raft/snapshot-report", body, status=status)
    outcome = strongroom(*SNAPSHOT, "restore", snapshot_file)
    introduction, table, result, warnings, _ = outcome.err.split("\n\n")
    assert (outcome.code, outcome.out, introduction.replace("\n", " ")) == (0, "", INTRODUCTION)
    assert table.startswith(TABLE_START)
    assert f"{table}\n".endswith(last_path)
    assert result.startswith("Success! ")
    assert warnings == "  * It is on hold."
    assert "are gone" not in outcome.err


def test_dry_run_prints_the_report_and_requests_no_restore(strongroom, vault: FakeVault, snapshot_file: str) -> None:
    report = {**PATHS, "keeps_credentials": True, "starts_on_hold": False}
    vault.add_response("PUT", PREVIEW, {"data": report, "warnings": ["Your token keeps its policies."]})
    outcome = strongroom(*SNAPSHOT, "restore", "-dry-run", snapshot_file)
    introduction, table, result = outcome.out.split("\n\n")
    assert (outcome.code, introduction.replace("\n", " ")) == (0, INTRODUCTION)
    assert (table.startswith(TABLE_START), table.endswith(" kv11/")) == (True, True)
    assert result.startswith("Nothing was changed.")
    assert "* Your token keeps its policies." in outcome.err
    printed_report = json.loads(strongroom(*SNAPSHOT, "restore", "-dry-run", "-format=json", snapshot_file).out)
    assert printed_report == {**report, "warnings": ["Your token keeps its policies."]}
    assert (vault.paths(), vault.requests[0].body) == ([f"PUT {PREVIEW}"] * 2, ARCHIVE)


def test_exact_dry_run_warns_of_revived_credentials_and_the_hold(
    strongroom, vault: FakeVault, snapshot_file: str
) -> None:
    vault.add_response("PUT", PREVIEW, {"data": {"keeps_credentials": False, "starts_on_hold": True}})
    outcome = strongroom(*SNAPSHOT, "restore", "-dry-run", "-exact", "-force", snapshot_file)
    assert outcome.out.startswith("The credentials would be the snapshot's")
    assert "would start on hold" in outcome.out
    assert sorted(vault.requests[0].path.partition("?")[2].split("&")) == ["exact=true", "force=true"]


@pytest.mark.parametrize(
    ("upload_error", "status", "error", "message"),
    [
        ("failed to decode JSON input", 404, "unsupported path", "the server has no dry run, and nothing was restored"),
        ("namespace not found", 404, "namespace not found", "* namespace not found"),
        ("this cluster does not descend from it", 400, "no snapshot provided", "does not descend"),
    ],
)
def test_failed_dry_run_names_its_cause_and_requests_no_restore(
    strongroom, vault: FakeVault, snapshot_file: str, upload_error: str, status: int, error: str, message: str
) -> None:
    vault.add_response("PUT", PREVIEW, {"errors": [upload_error]}, status=400)
    vault.add_response("PUT", PREVIEW, {"errors": [error]}, status=status)
    outcome = strongroom(*SNAPSHOT, "restore", "-dry-run", snapshot_file)
    assert (outcome.code, outcome.out, message in outcome.err) == (2, "", True)
    assert set(vault.paths()) == {f"PUT {PREVIEW}"}


def test_error_response_during_the_upload_is_reported(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "large.snap"
    with path.open("wb") as file:
        file.truncate(256 << 20)
    body = b'{"errors":["permission denied"]}'
    with serve_once(
        b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(body) + body
    ) as address:
        outcome = strongroom(*SNAPSHOT, "restore", f"-address={address}", str(path))
    assert outcome.code == 2
    assert "permission denied" in outcome.err


def test_inspect_prints_the_metadata_and_rejects_a_corrupt_file(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(ARCHIVE)
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert outcome.code == 0
    rows = dict(line.split(maxsplit=1) for line in outcome.out.splitlines() if len(line.split()) == 2)
    assert rows["Index"] == "77"
    assert rows["Term"] == "5"
    assert rows["Created"] == "2026-01-02T03:04:05Z"
    assert "Servers         n0, n1" in outcome.out
    assert "logical" in outcome.out
    assert "valid, MAC present (not verified)" in outcome.out
    assert json.loads(strongroom(*SNAPSHOT, "inspect", "-format=json", str(path)).out)["index"] == 77
    path.write_bytes(ARCHIVE[:-1])
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert (outcome.code, outcome.err.startswith("Error reading the snapshot: ")) == (2, True)
    assert strongroom(*SNAPSHOT, "inspect", "/nonexistent").code == 2
    assert strongroom(*SNAPSHOT, "inspect").code == 1


def test_inspect_reads_vaults_archives(strongroom, tmp_path: Path) -> None:
    """Vault's archives have other metadata names, sizes in a pax header, and no record counts."""
    import hashlib

    meta = {"Version": 1, "ID": "bolt-snapshot", "Index": 9, "Term": 2, "Configuration": {"Servers": [{"ID": "raft1"}]}}
    files = {"meta.json": json.dumps(meta).encode(), "state.bin": b"state" * 1000}
    sums = "".join(f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items())
    path = tmp_path / "a.snap"
    path.write_bytes(
        build_tar({**files, "SHA256SUMS": sums.encode()}, tarfile.PAX_FORMAT, pax_headers={"comment": "x"})
    )
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert outcome.code == 0
    assert "bolt-snapshot" in outcome.out
    assert "raft1" in outcome.out
    assert "valid, no MAC" in outcome.out


# The archive reader


def expect_corrupt(data: bytes) -> str:
    with pytest.raises(CorruptArchive) as raised:
        read_archive(io.BytesIO(data))
    return str(raised.value)


def test_truncated_or_modified_archive_is_detected() -> None:
    original = read_archive(io.BytesIO(ARCHIVE))
    assert original.meta["index"] == 77
    for part in range(50):
        offset = len(ARCHIVE) * part // 50
        expect_corrupt(ARCHIVE[:offset])
        data = ARCHIVE[:offset] + bytes([ARCHIVE[offset] ^ 0x10]) + ARCHIVE[offset + 1 :]
        try:
            assert read_archive(io.BytesIO(data)) == original
        except CorruptArchive:
            continue


@pytest.mark.integration
def test_oversized_or_unexpected_archive_members_are_rejected() -> None:
    files = extract_files(ARCHIVE)
    for name in ("meta.json", "SHA256SUMS", "SHA256SUMS.sealed", "../state.bin", "x" * 150):
        expect_corrupt(build_tar({**files, name: bytes(2 << 20)}))
    assert "unexpected file" in expect_corrupt(build_tar({"etc/passwd": b"x", **files}))
    link = tarfile.TarInfo("state.bin")
    link.type, link.linkname = tarfile.SYMTYPE, "/etc/passwd"
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar_file:
        tar_file.addfile(link)
    assert "not a regular file" in expect_corrupt(gzip.compress(buffer.getvalue()))
    pax = tarfile.TarInfo("meta.json")
    pax.type, pax.size = tarfile.XHDTYPE, 1 << 40
    expect_corrupt(gzip.compress(pax.tobuf(tarfile.GNU_FORMAT) + bytes(10_000)))
    expect_corrupt(gzip.compress(b"\xff" * 512))
    expect_corrupt(gzip.compress(bytes(1024)))
    expect_corrupt(build_tar({name: content for name, content in files.items() if name != "SHA256SUMS"}))
    expect_corrupt(build_tar({**files, "SHA256SUMS": b""}))


# Progress


def test_counting_reader_reports_its_position(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_bytes(bytes(1000))
    positions: list[int] = []
    with path.open("rb") as file:
        reader = CountingReader(file, positions.append)
        assert len(reader.read(600)) == 600
        reader.seek(0)
        assert len(reader.read()) == 1000
        assert reader.fileno() == file.fileno()
    assert positions == [600, 1000]


def test_byte_counts_are_formatted_with_decimal_units() -> None:
    assert [format_bytes(count) for count in (0, 999, 1000, 12_345_678, 5 * 10**12)] == [
        "0 B", "999 B", "1.0 kB", "12.3 MB", "5.0 TB"
    ]  # fmt: skip


def test_inspect_breaks_keys_down_by_depth_and_filter(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(ARCHIVE)

    def read_keys(*flags: str):
        return json.loads(strongroom(*SNAPSHOT, "inspect", "-format=json", *flags, str(path)).out).get("keys")

    assert read_keys("-depth=1") == read_keys()
    assert len(read_keys("-depth=0")) == 400
    assert list(read_keys("-filter=logical/039")) == [f"logical/039{digit}" for digit in range(10)]
    assert read_keys("-filter=logical/039", "-depth=1")["logical"]["records"] == 10
    assert read_keys("-details=false") is None
    assert "logical/0399" in strongroom(*SNAPSHOT, "inspect", "-depth=2", str(path)).out
    for flags in (["-depth=-1"], ["-details=false", "-filter=a"]):
        assert strongroom(*SNAPSHOT, "inspect", *flags, str(path)).code == 1
