"""`operator raft snapshot`: whole files or none, whatever the server, the network or the disk do."""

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

from strongroom_cluster.archive.layout import ArchiveOrigin, SumsSealer
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.membership import Members
from strongroom_node.cli.archive import CorruptArchive, read_archive
from strongroom_node.cli.progress import CountingReader, format_bytes
from strongroom_storage.backends.inmem import InmemBackend

SNAPSHOT = ("operator", "raft", "snapshot")
FACTS = ArchiveOrigin("1.15.2+x", "2026-01-02T03:04:05Z", 1_767_323_045, "the-id", "the-name", {"type": "shamir"}, 3)


def made() -> bytes:
    backend = InmemBackend()
    backend.apply([(b"logical/%04d" % number, bytes([number % 256]) * 90) for number in range(400)])
    members = Members({"n1": "a:1", "n0": "b:1"})
    archive = ArchiveWriter(backend.open_read_view(), (77, 5), members, FACTS, SumsSealer(bytes(32)))
    return b"".join(archive.iter_chunks())


WHOLE = made()


def members_of(data: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(data)) as opened:
        return {member.name: opened.extractfile(member).read() for member in opened}


def packed(files: dict[str, bytes], form: int = tarfile.GNU_FORMAT, **options: object) -> bytes:
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w", format=form, **options) as opened:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            opened.addfile(info, io.BytesIO(content))
    return gzip.compress(made.getvalue())


def test_save_and_restore(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.answer("GET", "sys/storage/raft/snapshot", WHOLE)
    vault.answer("PUT", "sys/storage/raft/snapshot", status=204)
    vault.answer("PUT", "sys/storage/raft/snapshot-force", status=204)
    path = tmp_path / "backup.snap"
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert path.read_bytes() == WHOLE
    assert path.stat().st_mode & 0o777 == 0o600
    assert [entry.name for entry in tmp_path.iterdir()] == ["backup.snap"]
    for flags in ([], ["-force"]):
        assert strongroom(*SNAPSHOT, "restore", *flags, str(path)).code == 0
        assert vault.asked[-1].body == WHOLE
    assert vault.paths()[-2:] == ["PUT sys/storage/raft/snapshot", "PUT sys/storage/raft/snapshot-force"]
    assert strongroom(*SNAPSHOT, "restore", "/nonexistent").code == 2


def test_a_restore_tells_what_is_live_now(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    for path in ("snapshot", "snapshot-force"):
        vault.answer("PUT", f"sys/storage/raft/{path}", status=204)
    path = tmp_path / "backup.snap"
    path.write_bytes(WHOLE)
    live = "Success! The snapshot of 2026-01-02T03:04:05Z of the cluster the-name with the index 77 has replaced"
    outcome = strongroom(*SNAPSHOT, "restore", str(path))
    assert (outcome.out, outcome.err.startswith(live), "sealed" in outcome.err) == ("", True, False)
    assert "Tokens were restored from the snapshot too." in outcome.err
    outcome = strongroom(*SNAPSHOT, "restore", "-force", str(path))
    assert outcome.err.startswith(live)
    assert 'On each node, run: "vault operator unseal"' in outcome.err.replace("\n", " ")
    path.write_bytes(b"something else")
    assert strongroom(*SNAPSHOT, "restore", str(path)).err.startswith("Success! The snapshot has replaced")


def test_a_folder_that_is_not_there_is_named(strongroom, vault: FakeVault) -> None:
    vault.answer("GET", "sys/storage/raft/snapshot", WHOLE)
    outcome = strongroom(*SNAPSHOT, "save", "/nodir/x")
    assert outcome.err == "Error taking the snapshot: open /nodir/x: no such file or directory\n"


def test_a_failed_save_leaves_the_old_file(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.answer("GET", "sys/storage/raft/snapshot", {"errors": ["no"]}, status=500)
    path = tmp_path / "backup.snap"
    path.write_text("old")
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 2
    assert path.read_text() == "old"


def test_a_snapshot_is_written_through_no_link_and_into_nobodys_file(
    strongroom, vault: FakeVault, tmp_path: Path
) -> None:
    vault.answer("GET", "sys/storage/raft/snapshot", WHOLE)
    mine, path, partial = tmp_path / "mine", tmp_path / "backup.snap", tmp_path / "backup.snap.incomplete"
    mine.write_text("precious")
    partial.symlink_to(mine)
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert (mine.read_text(), path.read_bytes(), path.is_symlink()) == ("precious", WHOLE, False)
    partial.write_text("left by a crash, or laid out by somebody")
    partial.chmod(0o666)
    assert strongroom(*SNAPSHOT, "save", str(path)).code == 0
    assert path.stat().st_mode & 0o777 == 0o600


@contextmanager
def server(answer: bytes, *, hangs_up: bool = True) -> Iterator[str]:
    """Gives one prepared answer, byte for byte, and hangs up or waits until the client does."""
    with socket.create_server(("127.0.0.1", 0)) as listening:

        def serve() -> None:
            call, _ = listening.accept()
            with call:
                call.recv(65536)
                call.sendall(answer)
                if not hangs_up:
                    call.recv(1)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{listening.getsockname()[1]}"
        thread.join(10)


OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


def chunked(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


@pytest.mark.parametrize("answer", [
    CHUNKED + chunked(WHOLE[:1000]), CHUNKED + chunked(WHOLE)[:-100], CHUNKED + chunked(WHOLE),
    OK + b"Content-Length: %d\r\n\r\n" % len(WHOLE) + WHOLE[:-10], OK + b"\r\n" + WHOLE[:-10],
    CHUNKED + chunked(WHOLE[:1000]) + b"0\r\n\r\n", OK + b"\r\n",
], ids=range(7))  # fmt: skip
def test_a_cut_stream_fails_loudly(strongroom, tmp_path: Path, answer: bytes) -> None:
    path = tmp_path / "backup.snap"
    path.write_text("old")
    with server(answer) as address:
        outcome = strongroom(*SNAPSHOT, "save", f"-address={address}", str(path))
    assert outcome.code == 2
    assert outcome.err.startswith("Error taking the snapshot: ")
    assert f"open {path}" not in outcome.err  # the file is not to blame
    assert path.read_text() == "old"


@pytest.mark.parametrize(
    ("failure", "words"),
    [(OSError(errno.ENOSPC, "No space left on device"), "no space left on device"), (KeyboardInterrupt(), None)],
)
def test_what_came_before_a_full_disk_or_an_interrupt_does_not_stay(
    strongroom, vault: FakeVault, tmp_path: Path, monkeypatch, failure: BaseException, words: str | None
) -> None:
    vault.answer("GET", "sys/storage/raft/snapshot", WHOLE)

    def fsync(_descriptor: int) -> None:
        raise failure

    monkeypatch.setattr(os, "fsync", fsync)
    if words is None:
        with pytest.raises(KeyboardInterrupt):
            strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap"))
    else:
        assert words in strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap")).err
    assert list(tmp_path.iterdir()) == []


def test_a_server_that_stands_still_is_not_taken_for_a_file(strongroom, tmp_path: Path) -> None:
    path = str(tmp_path / "a.snap")
    with server(CHUNKED + chunked(WHOLE[:1000]), hangs_up=False) as address:
        outcome = strongroom(*SNAPSHOT, "save", f"-address={address}", path, VAULT_CLIENT_TIMEOUT="200ms")
    assert "VAULT_CLIENT_TIMEOUT allows more" in outcome.err


def test_a_chunked_and_an_endless_answer_are_taken(strongroom, tmp_path: Path) -> None:
    for answer in (CHUNKED + chunked(WHOLE[:500]) + chunked(WHOLE[500:]) + b"0\r\n\r\n", OK + b"\r\n" + WHOLE):
        with server(answer) as address:
            assert strongroom(*SNAPSHOT, "save", f"-address={address}", str(tmp_path / "a.snap")).code == 0
        assert (tmp_path / "a.snap").read_bytes() == WHOLE


def test_what_is_no_snapshot_gets_no_name(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    files = members_of(WHOLE)
    for bad in (b"all", packed({**files, "meta.json": b"{}"}), packed({**files, "other": b"x"}), WHOLE + b"x"):
        vault.answers.clear()
        vault.answer("GET", "sys/storage/raft/snapshot", bad)
        outcome = strongroom(*SNAPSHOT, "save", str(tmp_path / "a.snap"))
        assert outcome.code == 2
        assert "incomplete snapshot" in outcome.err
        assert (tmp_path / "a.snap.incomplete").read_bytes() == bad
        assert not (tmp_path / "a.snap").exists()


def test_a_restore_follows_one_redirect_with_the_whole_file(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(WHOLE)
    vault.answer("PUT", "sys/storage/raft/snapshot", status=307, Location=f"{vault.address}/v1/there")
    vault.answer("PUT", "there", status=204)
    assert strongroom(*SNAPSHOT, "restore", str(path)).code == 0
    assert vault.paths() == ["PUT sys/storage/raft/snapshot", "PUT there"]
    assert [asked.body for asked in vault.asked] == [WHOLE, WHOLE]
    assert vault.asked[1].headers["X-Vault-Token"]
    vault.answers.clear()
    for place in ("sys/storage/raft/snapshot", "there"):
        vault.answer("PUT", place, status=307, Location=f"{vault.address}/v1/there")
    assert strongroom(*SNAPSHOT, "restore", str(path)).code == 2


def test_a_refusal_before_the_end_of_the_body_is_read(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "large.snap"
    with path.open("wb") as file:
        file.truncate(256 << 20)
    body = b'{"errors":["permission denied"]}'
    with server(
        b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(body) + body
    ) as address:
        outcome = strongroom(*SNAPSHOT, "restore", f"-address={address}", str(path))
    assert outcome.code == 2
    assert "permission denied" in outcome.err


def test_inspect(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(WHOLE)
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert outcome.code == 0
    shown = dict(line.split(maxsplit=1) for line in outcome.out.splitlines() if len(line.split()) == 2)
    assert shown["Index"] == "77"
    assert shown["Term"] == "5"
    assert shown["Created"] == "2026-01-02T03:04:05Z"
    assert "Servers         n0, n1" in outcome.out
    assert "logical" in outcome.out
    assert "right, with a seal" in outcome.out
    assert json.loads(strongroom(*SNAPSHOT, "inspect", "-format=json", str(path)).out)["index"] == 77
    path.write_bytes(WHOLE[:-1])
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert (outcome.code, outcome.err.startswith("Error reading the snapshot: ")) == (2, True)
    assert strongroom(*SNAPSHOT, "inspect", "/nonexistent").code == 2
    assert strongroom(*SNAPSHOT, "inspect").code == 1


def test_archives_of_other_servers_are_read(strongroom, tmp_path: Path) -> None:
    """As Vault writes them: other names in the meta data, sizes in a pax header, no counts."""
    import hashlib

    told = {"Version": 1, "ID": "bolt-snapshot", "Index": 9, "Term": 2, "Configuration": {"Servers": [{"ID": "raft1"}]}}
    files = {"meta.json": json.dumps(told).encode(), "state.bin": b"state" * 1000}
    sums = "".join(f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items())
    path = tmp_path / "a.snap"
    path.write_bytes(packed({**files, "SHA256SUMS": sums.encode()}, tarfile.PAX_FORMAT, pax_headers={"comment": "x"}))
    outcome = strongroom(*SNAPSHOT, "inspect", str(path))
    assert outcome.code == 0
    assert "bolt-snapshot" in outcome.out
    assert "raft1" in outcome.out
    assert "right, without a seal" in outcome.out


# The reader


def broken(data: bytes) -> str:
    with pytest.raises(CorruptArchive) as caught:
        read_archive(io.BytesIO(data))
    return str(caught.value)


def test_cut_or_edited_anywhere_it_is_broken() -> None:
    good = read_archive(io.BytesIO(WHOLE))
    assert good.meta["index"] == 77
    for part in range(50):
        at = len(WHOLE) * part // 50
        broken(WHOLE[:at])
        data = WHOLE[:at] + bytes([WHOLE[at] ^ 0x10]) + WHOLE[at + 1 :]
        try:
            assert read_archive(io.BytesIO(data)) == good
        except CorruptArchive:
            continue


@pytest.mark.integration
def test_bombs_and_strangers_are_refused() -> None:
    files = members_of(WHOLE)
    for name in ("meta.json", "SHA256SUMS", "SHA256SUMS.sealed", "../state.bin", "x" * 150):
        broken(packed({**files, name: bytes(2 << 20)}))
    assert "unexpected file" in broken(packed({"etc/passwd": b"x", **files}))
    link = tarfile.TarInfo("state.bin")
    link.type, link.linkname = tarfile.SYMTYPE, "/etc/passwd"
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w") as opened:
        opened.addfile(link)
    assert "not a regular file" in broken(gzip.compress(made.getvalue()))
    pax = tarfile.TarInfo("meta.json")
    pax.type, pax.size = tarfile.XHDTYPE, 1 << 40
    broken(gzip.compress(pax.tobuf(tarfile.GNU_FORMAT) + bytes(10_000)))
    broken(gzip.compress(b"\xff" * 512))
    broken(gzip.compress(bytes(1024)))
    broken(packed({name: content for name, content in files.items() if name != "SHA256SUMS"}))
    broken(packed({**files, "SHA256SUMS": b""}))


# Progress


def test_a_counted_file_tells_where_it_is(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_bytes(bytes(1000))
    seen: list[int] = []
    with path.open("rb") as file:
        counted = CountingReader(file, seen.append)
        assert len(counted.read(600)) == 600
        counted.seek(0)
        assert len(counted.read()) == 1000
        assert counted.fileno() == file.fileno()
    assert seen == [600, 1000]


def test_sizes_for_people() -> None:
    assert [format_bytes(count) for count in (0, 999, 1000, 12_345_678, 5 * 10**12)] == [
        "0 B", "999 B", "1.0 kB", "12.3 MB", "5.0 TB"
    ]  # fmt: skip


def test_inspect_breaks_keys_down_by_depth_and_filter(strongroom, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(WHOLE)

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
