"""A wrong PIN must not lock a token, however many processes use it."""

import fcntl
from contextlib import nullcontext
from types import SimpleNamespace

import pkcs11
import pytest
from pkcs11 import Attribute, KeyType, ObjectClass, TokenFlag
from support.harness.node import running_node

from strongroom_node.external_keys.records import CONFIGS, LOGINS, ProviderConfig
from strongroom_node.external_keys.service import ExternalKeyService
from strongroom_node.sdk.errors import SystemRejected
from strongroom_node.seals.pkcs11 import sessions
from strongroom_node.seals.registry import create_seal
from strongroom_storage.errors import NotActive

CONFIG = "sys/external-keys/configs/hsm"


class FakeToken:
    """A library with one token and one AES key. It counts failed logins as in PKCS#11 2.40, `CK_TOKEN_INFO`."""

    label = "token"
    serial = b"1"
    slot_id = 0

    def __init__(self):
        self.pin = "first"
        self.attempts_max = 3
        self.has_flags = True
        self.failures = 0
        self.logins = 0
        self.needs_write_session = False

    @classmethod
    def install(cls, monkeypatch):
        token = cls()
        monkeypatch.setattr(sessions, "_load_library", lambda _path: token)
        return token

    @property
    def flags(self):
        remaining = self.attempts_max - self.failures
        states = {
            TokenFlag.USER_PIN_COUNT_LOW: self.has_flags and self.failures,
            TokenFlag.USER_PIN_FINAL_TRY: self.has_flags and remaining == 1,
            TokenFlag.USER_PIN_LOCKED: remaining <= 0,
        }
        return TokenFlag(sum(flag for flag, is_set in states.items() if is_set))

    def get_slots(self, **_options):
        return [self]

    def get_token(self):
        return self

    def open(self, user_pin, rw):
        if self.needs_write_session and not rw:
            raise pkcs11.FunctionFailed
        self.logins += 1
        if self.failures >= self.attempts_max:
            raise pkcs11.PinLocked
        if user_pin != self.pin:
            self.failures += 1
            raise pkcs11.PinIncorrect
        self.failures = 0
        return _Session()


class _Session(nullcontext):
    def get_objects(self, query):
        return [SimpleNamespace(key_type=KeyType.AES)] if query[Attribute.CLASS] == ObjectClass.SECRET_KEY else []


@pytest.fixture
def token(monkeypatch):
    return FakeToken.install(monkeypatch)


@pytest.fixture
def library(tmp_path):
    (tmp_path / "library.so").touch()
    return str(tmp_path / "library.so")


@pytest.fixture
async def node(token, library):
    async with running_node(pkcs11_libraries={"vendor": library}) as node:
        await node.request("update", CONFIG, plugin="pkcs11", lib="vendor", token_label=token.label, pin=token.pin)
        yield node


async def test_force_rw_session_logs_in_to_a_token_that_rejects_read_only_sessions(node, token, monkeypatch):
    monkeypatch.setattr(sessions, "_finalize_library", lambda *_arguments: None)
    token.needs_write_session = True
    assert "FunctionFailed" in str(await node.expect_error("patch", CONFIG, force_rw_session=False))
    await node.request("patch", CONFIG, force_rw_session=True)


@pytest.fixture
def start_process(node, library):
    """Return a function that creates what another process has, and returns a function that uses the key there."""
    components = node.core.components

    def start(*, is_active=False):
        async def require_active():
            if not is_active:
                raise NotActive("standby")

        route = components.router.find("sys/")
        service = ExternalKeyService(
            components.external_keys.view,
            {"vendor": library},
            lambda name: components.connections.get_system(route.mount, name),
            components.node.engine_close_tasks,
            require_active,
        )

        async def use_key():
            try:
                await (await service.open_backend("hsm", route.engine.system)).fetch_public_key({"label": "k"})
            except NotActive:
                return "forwarded"
            except SystemRejected as error:
                return "rejected" if "PinIncorrect" in str(error) else str(error)
            return "ok"

        return use_key

    return start


@pytest.mark.parametrize("has_flags", [True, False])
async def test_wrong_pin_of_a_config_is_sent_once_by_the_whole_cluster(node, token, start_process, has_flags):
    token.has_flags = has_flags
    await node.request("patch", CONFIG, pin="wrong", verify=False)
    worker = start_process()
    assert (await worker(), token.failures) == ("forwarded", 0)
    for use_key in (start_process(is_active=True), worker, start_process(), start_process(is_active=True)):
        assert await use_key() == "rejected"
    assert token.failures == 1


async def test_changed_pin_is_sent_by_one_worker_and_the_active_node(token, start_process):
    token.attempts_max = 10
    active = start_process(is_active=True)
    workers = [start_process() for _ in range(3)]
    assert [await use_key() for use_key in (active, *workers)] == ["ok"] * 4
    token.pin = "second"
    assert [await use_key() for use_key in workers] == ["forwarded"] * 3
    assert [await use_key() for use_key in (active, *workers)] == ["rejected"] * 4
    assert token.failures == 2


async def test_failed_login_of_another_client_interrupts_no_request(token, start_process):
    active, worker = start_process(is_active=True), start_process()
    await active()
    token.failures = 1
    assert [await use_key() for use_key in (worker, active, worker)] == ["forwarded", "ok", "ok"]


async def test_rejection_ends_when_the_config_is_written_or_deleted(node, token, start_process):
    active, view = start_process(is_active=True), node.core.components.external_keys.view
    token.pin = "second"
    assert await active() == "rejected"
    token.pin = "first"
    assert await active() == "rejected"
    await node.request("patch", CONFIG, pin="first")
    assert await active() == "ok"

    token.pin = "second"
    assert await active() == "rejected"
    with view.transaction() as tx:  # as a node writes it that does not know the outcome's record
        values = CONFIGS.get(tx, "hsm").values | {"pin": "second"}
        CONFIGS.put(tx, "hsm", None, ProviderConfig(plugin="pkcs11", values=values))
    await tx.commit()
    assert await active() == "ok"
    await node.request("delete", CONFIG)
    assert LOGINS.get(view, "hsm") is None


async def test_outcome_of_a_replaced_config_does_not_overwrite_the_current_one(node, token, start_process):
    components = node.core.components
    backend = await components.external_keys.open_backend("hsm", components.router.find("sys/").engine.system)
    token.pin = "second"
    await node.request("patch", CONFIG, pin="second")
    await start_process(is_active=True)()
    with pytest.raises(SystemRejected):
        await backend.fetch_public_key({"label": "k"})
    token.failures = 0
    assert await start_process()() == "ok"


async def test_active_node_of_a_secondary_site_sends_a_wrong_pin_once(node, token, start_process, monkeypatch):
    monkeypatch.setattr(node.core.store.barrier.fence, "prefixes", ())
    active = start_process(is_active=True)
    assert await active() == "ok"
    token.pin = "second"
    assert [await active(), await active(), await start_process()()] == ["rejected", "rejected", "forwarded"]
    assert token.failures == 1


@pytest.mark.parametrize(("failures", "message"), [(2, "one more failed login locks the token"), (3, "is locked")])
async def test_final_attempt_is_never_used(node, token, library, start_process, failures, message):
    active = start_process(is_active=True)
    seal = create_seal("pkcs11", {"lib": library, "token_label": token.label, "pin": token.pin, "key_label": "k"})
    token.failures, token.logins = failures, 0
    assert message in await active()
    assert message in str(await node.expect_error("patch", CONFIG, pin="guess"))
    assert message in (await seal.health()).reason
    assert token.logins == 0
    token.failures = 0
    assert await active() == "ok"


async def test_login_holds_a_lock_that_other_processes_see_but_does_not_depend_on_it(token, library, monkeypatch):
    token_sessions = sessions.TokenSessions(sessions.PKCS11LoginSettings(library, 0, "", token.pin), "")
    log_in = token.open
    with open(library, "rb") as file:

        def check_lock(**options):
            with pytest.raises(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return log_in(**options)

        token.open = check_lock
        await token_sessions.call(lambda _: fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB))
        token.open = log_in
        monkeypatch.setattr(sessions, "LOGIN_LOCK_TIMEOUT_SECONDS", 0.005)
        await token_sessions.call(lambda _: None)
    assert token.logins == 2


async def test_library_is_initialized_under_the_login_lock(token, library, monkeypatch):
    def check_lock(_path):
        with open(library, "rb") as file, pytest.raises(BlockingIOError):
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return token

    monkeypatch.setattr(sessions, "_load_library", check_lock)
    await sessions.TokenSessions(sessions.PKCS11LoginSettings(library, 0, "", token.pin), "").call(lambda _: None)
    assert token.logins == 1
