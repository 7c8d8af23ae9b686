import asyncio
import io
import logging

import pytest
import structlog
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.sdk.namespace import get_tenant_id
from strongroom_node.telemetry.log import LEVELS, NAMES, LogSettings, ServerLog, get_display_name


@pytest.fixture
def stream():
    return io.StringIO()


@pytest.fixture
def log(stream):
    handlers = list(logging.getLogger().handlers)
    level = logging.getLogger().level
    made = ServerLog(LogSettings(), stream, lambda: 1_700_000_000.0, get_tenant_id=get_tenant_id)
    made.install()
    yield made
    made.uninstall()
    made.close()
    logging.getLogger().handlers[:] = handlers
    logging.getLogger().setLevel(level)


def test_messages_come_out_under_their_logger(log, stream):
    structlog.get_logger("core").info("mounted", path="kv/")
    assert stream.getvalue() == "2023-11-14T22:13:20.000Z [INFO]  core: mounted: path=kv/\n"


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        ("core", "core"),
        ("strongroom_node.core.ceremonies.seal_manager", "core"),
        ("strongroom.journal", "storage.journal"),
        ("strongroom_cluster.store", "storage.store"),
        ("", ""),
    ],
)
def test_names_are_short(given, shown):
    assert get_display_name(given) == shown


def test_all_levels_exist_and_those_below_are_dropped(log, stream):
    logger = structlog.get_logger("core")
    for level in ("trace", "debug", "info", "warning", "warn", "error", "critical"):
        getattr(logger, level)("said", by=level)
    assert [line.split("by=")[1] for line in stream.getvalue().splitlines()] == [
        "info", "warning", "warn", "error", "critical",
    ]  # fmt: skip


def test_one_logger_can_be_made_louder_and_go_back(log, stream):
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


def test_all_loggers_change_together_and_a_new_configured_level_wins(log, stream):
    log.set_level("error")
    assert set(log.levels().values()) == {"error"}
    structlog.get_logger("core").warning("dropped")
    log.configure_level("debug")
    assert set(log.levels().values()) == {"debug"}
    structlog.get_logger("a new one").debug("kept")
    assert [line.split("]", 1)[1] for line in stream.getvalue().splitlines()] == [' "a new one": kept']


def test_unknown_names_do_not_pile_up(log):
    for number in range(10_000):
        log.set_level("debug", f"made-up-{number}")
    assert set(log.levels()) == set(NAMES)


def test_an_exception_is_logged_without_text_or_variables(log, stream):
    root_key = "hunter2"
    try:
        raise ValueError(root_key)
    except ValueError:
        structlog.get_logger("core").exception("failed")
        structlog.get_logger("core").error("failed", exc_info=True)
        logging.getLogger("aiohttp.server").exception("library failed")
    assert "hunter2" not in stream.getvalue()
    assert stream.getvalue().count("ValueError at test_log.py:") == 3


async def test_what_no_task_caught_is_logged_without_its_text(log, stream):
    loop = asyncio.get_running_loop()
    log.capture_loop_exceptions(loop)
    loop.call_exception_handler({"message": "hunter2", "exception": ValueError("hunter2")})
    loop.set_exception_handler(None)
    assert "unhandled failure in the event loop" in stream.getvalue()
    assert "ValueError" in stream.getvalue()
    assert "hunter2" not in stream.getvalue()


def test_libraries_are_heard(log, stream):
    logging.getLogger("asyncio").warning("slow callback %d", 3)
    logging.getLogger("asyncio").info("not that")
    assert stream.getvalue() == "2023-11-14T22:13:20.000Z [WARN]  asyncio: slow callback 3\n"


def test_the_file_gets_the_same_lines(tmp_path, stream):
    log = ServerLog(LogSettings(format="json", file=f"{tmp_path}/"), stream)
    log.write("info", "core", "hello", {})
    log.close()
    assert (tmp_path / "vault.log").read_text() == stream.getvalue()
    assert stream.getvalue().startswith('{"@level":"info"')


def test_a_reader_that_went_away_stops_nothing():
    class Gone(io.StringIO):
        def write(self, _text):
            raise BrokenPipeError

    ServerLog(LogSettings(), Gone()).write("error", "core", "nobody hears", {})


def test_a_tap_hears_until_it_is_closed(log):
    heard = []
    close = log.subscribe(heard.append, "info")
    structlog.get_logger("core").info("one")
    close()
    close()
    structlog.get_logger("core").info("two")
    assert [entry.event for entry in heard] == ["one"]


def test_a_tap_hears_what_is_not_written(log, stream):
    heard = []
    log.set_level("warn", "http")
    assert log.lowest_threshold == LEVELS["info"]
    close = log.subscribe(heard.append, "debug")
    assert log.lowest_threshold == LEVELS["debug"]
    for name in ("http", "core", "new"):
        structlog.get_logger(name).trace("too fine")
        structlog.get_logger(name).debug("fine")
    structlog.get_logger("http").warning("severe")
    assert [(entry.name, entry.event) for entry in heard] == [
        ("http", "fine"), ("core", "fine"), ("new", "fine"), ("http", "severe"),
    ]  # fmt: skip
    assert stream.getvalue().count("\n") == 1
    close()
    assert log.levels()["http"] == "warn"
    assert log.get_threshold("new") == log.lowest_threshold == LEVELS["info"]


def test_dropped_messages_are_cheap(log):
    assert set(LEVELS) == {"trace", "debug", "info", "warn", "error"}
    logger = structlog.get_logger("core").bind()
    writes = []
    log.write = lambda *args: writes.append(args)
    logger.debug("never rendered", value=object())
    assert writes == []


async def test_a_tenants_lines_name_its_namespace(log, stream):
    async with running_node() as node:
        (namespace_id,) = await create_namespaces(node, "a")
        for prefix in ("a/", ""):
            await node.request("update", f"{prefix}sys/mounts/kv", type="kv")
    tenant, root = (line for line in stream.getvalue().splitlines() if "mounted: path=kv/" in line)
    assert f"namespace={namespace_id}" in tenant
    assert "namespace" not in root
