"""What somebody may try who may enable audit devices, and what a crash leaves."""

import os
from contextlib import suppress

import pytest

from strongroom_node.audit import chain
from strongroom_node.audit.chain import ChainLink
from strongroom_node.audit.devices import file
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
def folder(tmp_path):
    made = tmp_path / "logs"
    made.mkdir()
    return made


def lines(*numbers, name="ab" * 8):
    """Records of a chain whose numbers are these."""
    return [chain.extend_chain(name, ChainLink(number - 1), [b'{"time":"now"}'])[0][0] for number in numbers]


def sink(folder, path, **options):
    return file.create_sink({"file_path": str(path), **options}, AllowedDirectories((folder,)))


@pytest.mark.parametrize(
    "path", ["/etc/passwd", "{0}", "{0}/../x", "x.log", "{0}x/a", "{0}/a\nb", "{0}/a\x00b", "/", "{0}/" + "a" * 2000]
)
def test_paths_that_are_refused(folder, path):
    with pytest.raises(BadRequest):
        sink(folder, path.format(folder))


@pytest.mark.parametrize("mode", ["0755", "0611", "0400", "7", "x", "-1", "01600"])
def test_modes_that_are_refused(folder, mode):
    with pytest.raises(BadRequest):
        sink(folder, folder / "a", mode=mode)


def test_modes(folder):
    for mode, there in (("", 0o600), ("0640", 0o640), ("0000", 0o640)):
        sink(folder, folder / "a", mode=mode).open()
        assert (folder / "a").stat().st_mode & 0o777 == there


def is_refused(folder, path, **options):
    before = {each: each.lstat() for each in folder.rglob("*")}
    for call in (lambda made: made.open(), lambda made: made.write(lines(1))):
        with pytest.raises((SinkFailed, OSError)):
            call(sink(folder, path, **options))
    return {each: each.lstat() for each in folder.rglob("*")}.keys() == before.keys()


def test_no_link_is_followed(folder, tmp_path):
    target = tmp_path / "target"
    (folder / "link").symlink_to(target)
    (folder / "inner").symlink_to(tmp_path)
    assert is_refused(folder, folder / "link")
    assert is_refused(folder, folder / "inner" / "x")
    assert not target.exists()
    target.write_text("")
    (folder / "hard").hardlink_to(target)
    assert is_refused(folder, folder / "hard")
    assert not target.read_text()


def test_nothing_but_audit_logs_is_written_to(folder):
    (folder / "script").write_text("#!/bin/sh\n")
    (folder / "program").touch(mode=0o700)
    os.mkfifo(folder / "pipe")
    (folder / "folder").mkdir()
    for name in ("script", "program", "pipe", "folder"):
        assert is_refused(folder, folder / name)
    assert (folder / "script").read_text() == "#!/bin/sh\n"
    assert (folder / "program").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("prefix", ["", "@cee: "])
@pytest.mark.parametrize(
    "record",
    [
        '{"request":{"operation":"update","path":"sys/audit/test"},"time":"now","type":"request"}',
        '{"auth":{"token_type":"default"},"request":{},"response":{},"time":"now","type":"response"}',
        '{"error":"permission denied","request":{},"time":"now","type":"request"}',
        '{"auth":{},"request":{"data":"' + "x" * (1 << 20) + '"},"time":"now","type":"request"}',
    ],
    ids=["request", "auth", "error", "large"],
)
def test_log_of_vault_is_continued(folder, prefix, record):
    (folder / "a").write_text(f"{prefix}{record}\n")
    sink(folder, folder / "a", prefix=prefix).write(lines(1))
    assert (folder / "a").read_text().splitlines() == [prefix + record, prefix + lines(1)[0].decode()]


@pytest.mark.parametrize(
    "content", ['{"auth":{"client_token":"a"}}', '{"error":"a"}\n', '{"auths":{},"type":"request"}\n', '{"a":1}\n']
)
def test_other_json_file_is_not_written(folder, content):
    (folder / "a").write_text(content)
    assert is_refused(folder, folder / "a")
    assert (folder / "a").read_text() == content


def test_what_is_there_already_is_not_written_again(folder):
    path = folder / "a"
    sink(folder, path).write(lines(1, 2, 3))
    again = sink(folder, path)
    again.write(lines(2, 3, 4))
    again.write(lines(4, 5))
    again.write(lines(1, name="cd" * 8))
    assert path.read_bytes().splitlines() == lines(1, 2, 3, 4, 5) + lines(1, name="cd" * 8)


@pytest.mark.parametrize("tail", [b"{", b'{"time":"now","chain":{"id":"', b"x" * 200_000])
def test_a_half_written_line_is_taken_off(folder, tail):
    path = folder / "a"
    made = sink(folder, path)
    made.write(lines(1))
    with path.open("ab") as torn:
        torn.write(tail)
    made.write(lines(2))
    assert path.read_bytes().splitlines() == lines(1, 2)


def test_a_full_disk_leaves_no_half_line(folder, monkeypatch):
    path = folder / "a"
    made = sink(folder, path)
    made.write(lines(1))
    write = os.write

    def full(handle, data):
        if len(data) < 50:
            raise OSError(28, "No space left on device")
        return write(handle, data[:-40])

    with monkeypatch.context() as patched:
        patched.setattr(os, "write", full)
        with pytest.raises(OSError, match="No space"):
            made.write(lines(2, 3))
    assert path.read_bytes().splitlines() == lines(1)
    made.write(lines(2, 3))
    assert path.read_bytes().splitlines() == lines(1, 2, 3)


def test_a_file_that_was_moved_or_deleted_is_made_anew(folder):
    path = folder / "a"
    made = sink(folder, path)
    made.write(lines(1))
    path.unlink()
    made.write(lines(2))
    path.rename(folder / "a.1")
    made.write(lines(3))
    assert (folder / "a.1").read_bytes().splitlines() == lines(2)
    assert path.read_bytes().splitlines() == lines(3)


@pytest.mark.parametrize("path", ["stdout", "/dev/stdout"])
def test_standard_output(folder, monkeypatch, path):
    reader, writer = os.pipe()
    monkeypatch.setattr(file, "_STDOUT", writer)
    monkeypatch.setattr(file, "STDOUT_TIMEOUT_SECONDS", 0.01)
    made = file.create_sink({"file_path": path}, AllowedDirectories())
    made.write(lines(1, 2))
    assert os.read(reader, 1 << 16).splitlines() == lines(1, 2)
    many = lines(*range(1, 1000))
    with pytest.raises(SinkFailed, match="not being read"):
        made.write(many)
    received, is_done = b"", False
    while not is_done:
        received += os.read(reader, 1 << 16)
        with suppress(SinkFailed):
            made.write(many)
            is_done = True
    while received.count(b"\n") < len(many):
        received += os.read(reader, 1 << 16)
    assert received.splitlines() == many
    os.close(reader)
    os.close(writer)
