"""The file audit device: abuse by an operator who can enable devices, and recovery after a crash."""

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
def directory(tmp_path):
    path = tmp_path / "logs"
    path.mkdir()
    return path


def build_lines(*numbers, name="ab" * 8):
    """Return chained records with these sequence numbers."""
    return [chain.extend_chain(name, ChainLink(number - 1), [b'{"time":"now"}'])[0][0] for number in numbers]


def build_block(*numbers, **options):
    return b"".join(line + b"\n" for line in build_lines(*numbers, **options))


def create_sink(directory, path, **options):
    return file.create_sink({"file_path": str(path), **options}, AllowedDirectories((directory,)))


@pytest.mark.guarantee(label="G59")
@pytest.mark.parametrize(
    "path", ["/etc/passwd", "{0}", "{0}/../x", "x.log", "{0}x/a", "{0}/a\nb", "{0}/a\x00b", "/", "{0}/" + "a" * 2000]
)
def test_path_outside_the_allowed_directories_is_rejected(directory, path):
    with pytest.raises(BadRequest):
        create_sink(directory, path.format(directory))


@pytest.mark.parametrize("mode", ["0755", "0611", "0400", "7", "x", "-1", "01600"])
def test_invalid_file_mode_is_rejected(directory, mode):
    with pytest.raises(BadRequest):
        create_sink(directory, directory / "a", mode=mode)


def test_file_mode_defaults_to_0600_is_configurable_and_is_left_unchanged_by_mode_0000(directory):
    for mode, expected in (("", 0o600), ("0640", 0o640), ("0000", 0o640)):
        create_sink(directory, directory / "a", mode=mode).open()
        assert (directory / "a").stat().st_mode & 0o777 == expected


def is_rejected(directory, path, **options):
    before = {entry: entry.lstat() for entry in directory.rglob("*")}
    for call in (lambda sink: sink.open(), lambda sink: sink.write(build_block(1))):
        with pytest.raises((SinkFailed, OSError)):
            call(create_sink(directory, path, **options))
    return {entry: entry.lstat() for entry in directory.rglob("*")}.keys() == before.keys()


@pytest.mark.guarantee(label="G59")
def test_symlinks_are_not_followed(directory, tmp_path):
    target = tmp_path / "target"
    (directory / "link").symlink_to(target)
    (directory / "inner").symlink_to(tmp_path)
    assert is_rejected(directory, directory / "link")
    assert is_rejected(directory, directory / "inner" / "x")
    assert not target.exists()
    target.write_text("")
    (directory / "hard").hardlink_to(target)
    assert is_rejected(directory, directory / "hard")
    assert not target.read_text()


@pytest.mark.guarantee(label="G59")
def test_file_that_is_not_an_audit_log_is_never_written(directory):
    (directory / "script").write_text("#!/bin/sh\n")
    (directory / "program").touch(mode=0o700)
    os.mkfifo(directory / "pipe")
    (directory / "folder").mkdir()
    for name in ("script", "program", "pipe", "folder"):
        assert is_rejected(directory, directory / name)
    assert (directory / "script").read_text() == "#!/bin/sh\n"
    assert (directory / "program").stat().st_mode & 0o777 == 0o700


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
def test_existing_vault_audit_log_is_appended_to(directory, prefix, record):
    (directory / "a").write_text(f"{prefix}{record}\n")
    create_sink(directory, directory / "a", prefix=prefix).write(build_block(1))
    assert (directory / "a").read_text().splitlines() == [prefix + record, prefix + build_lines(1)[0].decode()]


@pytest.mark.parametrize(
    "content", ['{"auth":{"client_token":"a"}}', '{"error":"a"}\n', '{"auths":{},"type":"request"}\n', '{"a":1}\n']
)
def test_json_file_that_is_not_an_audit_log_is_rejected_and_left_unchanged(directory, content):
    (directory / "a").write_text(content)
    assert is_rejected(directory, directory / "a")
    assert (directory / "a").read_text() == content


def test_records_already_in_the_file_are_not_written_again(directory):
    path = directory / "a"
    create_sink(directory, path).write(build_block(1, 2, 3))
    second_sink = create_sink(directory, path)
    second_sink.write(build_block(2, 3, 4))
    second_sink.write(build_block(4, 5))
    second_sink.write(build_block(1, name="cd" * 8))
    assert path.read_bytes().splitlines() == build_lines(1, 2, 3, 4, 5) + build_lines(1, name="cd" * 8)


def test_prefix_precedes_every_line_that_is_not_in_the_file_yet(directory):
    path = directory / "a"
    create_sink(directory, path, prefix="@cee: ").write(build_block(1, 2))
    create_sink(directory, path, prefix="@cee: ").write(build_block(1, 2))
    create_sink(directory, path, prefix="@cee: ").write(build_block(2, 3, 4))
    assert path.read_bytes() == b"".join(b"@cee: " + line + b"\n" for line in build_lines(1, 2, 3, 4))


@pytest.mark.parametrize("tail", [b"{", b'{"time":"now","chain":{"id":"', b"x" * 200_000])
def test_partially_written_line_is_truncated(directory, tail):
    path = directory / "a"
    sink = create_sink(directory, path)
    sink.write(build_block(1))
    with path.open("ab") as torn:
        torn.write(tail)
    sink.write(build_block(2))
    assert path.read_bytes().splitlines() == build_lines(1, 2)


def test_full_disk_leaves_no_partial_line(directory, monkeypatch):
    path = directory / "a"
    sink = create_sink(directory, path)
    sink.write(build_block(1))
    write = os.write

    def write_until_full(handle, data):
        if len(data) < 50:
            raise OSError(28, "No space left on device")
        return write(handle, data[:-40])

    with monkeypatch.context() as patched:
        patched.setattr(os, "write", write_until_full)
        with pytest.raises(OSError, match="No space"):
            sink.write(build_block(2, 3))
    assert path.read_bytes().splitlines() == build_lines(1)
    sink.write(build_block(2, 3))
    assert path.read_bytes().splitlines() == build_lines(1, 2, 3)


def test_moved_or_deleted_file_is_recreated(directory):
    path = directory / "a"
    sink = create_sink(directory, path)
    sink.write(build_block(1))
    path.unlink()
    sink.write(build_block(2))
    path.rename(directory / "a.1")
    sink.write(build_block(3))
    assert (directory / "a.1").read_bytes().splitlines() == build_lines(2)
    assert path.read_bytes().splitlines() == build_lines(3)


@pytest.mark.parametrize("path", ["stdout", "/dev/stdout"])
def test_stdout_sink_resumes_without_duplicates_after_a_timeout(directory, monkeypatch, path):
    reader, writer = os.pipe()
    monkeypatch.setattr(file, "_STDOUT", writer)
    monkeypatch.setattr(file, "STDOUT_TIMEOUT_SECONDS", 0.01)
    sink = file.create_sink({"file_path": path}, AllowedDirectories())
    sink.write(build_block(1, 2))
    assert os.read(reader, 1 << 16).splitlines() == build_lines(1, 2)
    records = build_lines(*range(1, 1000))
    with pytest.raises(SinkFailed, match="not being read"):
        sink.write(build_block(*range(1, 1000)))
    received, is_done = b"", False
    while not is_done:
        received += os.read(reader, 1 << 16)
        with suppress(SinkFailed):
            sink.write(build_block(*range(1, 1000)))
            is_done = True
    while received.count(b"\n") < len(records):
        received += os.read(reader, 1 << 16)
    assert received.splitlines() == records
    os.close(reader)
    os.close(writer)
