import asyncio
import gc
import io
import logging
import socket
import ssl
from contextlib import ExitStack, suppress

import pytest
import structlog
import uvloop
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.sdk.namespace import get_tenant_id
from strongroom_node.telemetry.log import LEVELS, PREREGISTERED_LOGGER_NAMES, LogSettings, ServerLog, get_display_name


@pytest.fixture
def stream():
    return io.StringIO()


@pytest.fixture
def log(stream):
    handlers = list(logging.getLogger().handlers)
    level = logging.getLogger().level
    server_log = ServerLog(LogSettings(), stream, lambda: 1_700_000_000.0, get_tenant_id=get_tenant_id)
    server_log.install()
    yield server_log
    server_log.uninstall()
    server_log.close()
    logging.getLogger().handlers[:] = handlers
    logging.getLogger().setLevel(level)


def test_line_has_time_level_logger_event_and_fields(log, stream):
    structlog.get_logger("core").info("mounted", path="kv/")
    assert stream.getvalue() == "2023-11-14T22:13:20.000Z [INFO]  core: mounted: path=kv/\n"


@pytest.mark.parametrize(
    ("name", "display_name"),
    [
        ("core", "core"),
        ("strongroom_node.core.ceremonies.seal_manager", "core"),
        ("strongroom.journal", "storage.journal"),
        ("strongroom_cluster.store", "storage.store"),
        ("", ""),
    ],
)
def test_logger_names_are_shortened(name, display_name):
    assert get_display_name(name) == display_name


def test_messages_below_the_level_are_dropped(log, stream):
    logger = structlog.get_logger("core")
    for level in ("trace", "debug", "info", "warning", "warn", "error", "critical"):
        getattr(logger, level)("said", by=level)
    assert [line.split("by=")[1] for line in stream.getvalue().splitlines()] == [
        "info", "warning", "warn", "error", "critical",
    ]  # fmt: skip


def test_level_of_one_logger_can_be_changed_and_reset(log, stream):
    log.set_level("trace", "http")
    structlog.get_logger("http").trace("heard")
    structlog.get_logger("core").trace("unheard")
    assert "heard" in stream.getvalue()
    assert "unheard" not in stream.getvalue()
    assert log.levels()["http"] == "trace"
    log.set_level("", "http")
    assert log.levels()["http"] == "info"
    structlog.get_logger("http").trace("later")
    assert "later" not in stream.getvalue()


def test_set_level_changes_all_loggers_and_a_reconfigured_level_overrides_it(log, stream):
    log.set_level("error")
    assert set(log.levels().values()) == {"error"}
    structlog.get_logger("core").warning("dropped")
    log.configure_level("debug")
    assert set(log.levels().values()) == {"debug"}
    structlog.get_logger("a new one").debug("kept")
    assert [line.split("]", 1)[1] for line in stream.getvalue().splitlines()] == [' "a new one": kept']


def test_unknown_logger_names_are_not_stored(log):
    for number in range(10_000):
        log.set_level("debug", f"made-up-{number}")
    assert set(log.levels()) == set(PREREGISTERED_LOGGER_NAMES)


def test_exception_is_logged_without_its_message_or_local_variables(log, stream):
    root_key = "hunter2"
    try:
        raise ValueError(root_key)
    except ValueError:
        structlog.get_logger("core").exception("failed")
        structlog.get_logger("core").error("failed", exc_info=True)
        logging.getLogger("aiohttp.server").exception("library failed")
    assert "hunter2" not in stream.getvalue()
    assert stream.getvalue().count("ValueError at test_log.py:") == 3


async def test_unhandled_loop_exception_is_logged_without_its_text(log, stream):
    loop = asyncio.get_running_loop()
    log.capture_loop_exceptions(loop)
    loop.call_exception_handler({"message": "hunter2", "exception": ValueError("hunter2")})
    loop.set_exception_handler(None)
    assert "unhandled failure in the event loop" in stream.getvalue()
    assert "ValueError" in stream.getvalue()
    assert "hunter2" not in stream.getvalue()


@pytest.mark.parametrize("is_canceled", [True, False])
def test_failed_tls_dial_is_logged_as_unhandled_unless_it_was_canceled(log, stream, is_canceled):
    async def dial(iterations):
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as clients:
            server.setblocking(False)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            task = loop.create_task(loop.create_connection(asyncio.Protocol, *server.getsockname(), ssl=context))
            while not task.done():
                await asyncio.sleep(0)
                with suppress(OSError):
                    clients.enter_context(server.accept()[0]).shutdown(socket.SHUT_WR)
                iterations -= 1
                if is_canceled and not iterations:
                    task.cancel()

    async def dial_repeatedly():
        log.capture_loop_exceptions(asyncio.get_running_loop())
        for iterations in range(1, 5):
            await dial(iterations)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(dial_repeatedly())
        gc.collect()
    assert ("unhandled failure" in stream.getvalue()) != is_canceled


def test_standard_library_logging_is_captured(log, stream):
    logging.getLogger("asyncio").warning("slow callback %d", 3)
    logging.getLogger("asyncio").info("not that")
    assert stream.getvalue() == "2023-11-14T22:13:20.000Z [WARN]  asyncio: slow callback 3\n"


def test_log_file_gets_the_same_lines_as_the_output_stream(tmp_path, stream):
    log = ServerLog(LogSettings(format="json", file=f"{tmp_path}/"), stream)
    log.write("info", "core", "hello", {})
    log.close()
    assert (tmp_path / "vault.log").read_text() == stream.getvalue()
    assert stream.getvalue().startswith('{"@level":"info"')


def test_broken_output_pipe_does_not_raise():
    class BrokenStream(io.StringIO):
        def write(self, _text):
            raise BrokenPipeError

    log, received = ServerLog(LogSettings(), BrokenStream()), []
    log.subscribe(received.append, "info")
    log.write("error", "core", "failed", {})
    assert [entry.event for entry in received] == ["failed"]


def test_subscriber_receives_messages_until_it_unsubscribes(log):
    received = []
    unsubscribe = log.subscribe(received.append, "info")
    structlog.get_logger("core").info("one")
    unsubscribe()
    unsubscribe()
    structlog.get_logger("core").info("two")
    assert [entry.event for entry in received] == ["one"]


def test_subscriber_receives_messages_below_the_configured_level(log, stream):
    received = []
    log.set_level("warn", "http")
    assert log.lowest_threshold == LEVELS["info"]
    unsubscribe = log.subscribe(received.append, "debug")
    assert log.lowest_threshold == LEVELS["debug"]
    for name in ("http", "core", "new"):
        structlog.get_logger(name).trace("too fine")
        structlog.get_logger(name).debug("fine")
    structlog.get_logger("http").warning("severe")
    assert [(entry.name, entry.event) for entry in received] == [
        ("http", "fine"), ("core", "fine"), ("new", "fine"), ("http", "severe"),
    ]  # fmt: skip
    assert stream.getvalue().count("\n") == 1
    unsubscribe()
    assert log.levels()["http"] == "warn"
    assert log.get_threshold("new") == log.lowest_threshold == LEVELS["info"]


def test_messages_below_the_log_level_are_not_rendered(log):
    assert set(LEVELS) == {"trace", "debug", "info", "warn", "error"}
    logger = structlog.get_logger("core").bind()
    writes = []
    log.write = lambda *args: writes.append(args)
    logger.debug("never rendered", value=object())
    assert writes == []


async def test_log_lines_of_a_tenant_include_its_namespace_id(log, stream):
    async with running_node() as node:
        (namespace_id,) = await create_namespaces(node, "a")
        for prefix in ("a/", ""):
            await node.request("update", f"{prefix}sys/mounts/kv", type="kv")
    tenant, root = (line for line in stream.getvalue().splitlines() if "mounted: path=kv/" in line)
    assert f"namespace={namespace_id}" in tenant
    assert "namespace" not in root


@pytest.mark.parametrize(("inode_offset", "prefixes"), [(0, ["<3>", "<4>", "<6>"]), (1, ["197"] * 3)])
def test_only_the_journals_stream_gets_priorities(tmp_path, monkeypatch, inode_offset, prefixes):
    path = tmp_path / "stream"
    with path.open("w") as stream:
        monkeypatch.setenv("JOURNAL_STREAM", f"{path.stat().st_dev}:{path.stat().st_ino + inode_offset}")
        log = ServerLog(LogSettings(file=f"{tmp_path}/server.log"), stream, lambda: 0.0)
        for level in ("error", "warn", "info"):
            log.write(level, "core", "event", {})
        log.close()
    assert [line[:3] for line in path.read_text().splitlines()] == prefixes
    assert "<" not in (tmp_path / "server.log").read_text()
