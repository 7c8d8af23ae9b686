"""Sessions with a PKCS#11 token, for the seal and external keys.

Each call opens its own session, so that calls keep working after the HSM restarts.
"""

import asyncio
import ctypes
import fcntl
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pkcs11
from pkcs11 import Attribute, ObjectClass, PKCS11Error, Session, TokenFlag

from strongroom_storage.daemon_pool import DaemonPool
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

_threads: Final = DaemonPool("pkcs11")

CALL_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for a login and one operation. A smart card needs a few seconds."""

LOGIN_LOCK_TIMEOUT_SECONDS: Final = 5.0
"""How long a login waits for those of other processes. It leaves half of the call's timeout for the login itself."""
_LOGIN_LOCK_POLL_SECONDS: Final = 0.001

MECHANISM_ERRORS: Final = (
    pkcs11.ArgumentsBad,
    pkcs11.KeyTypeInconsistent,
    pkcs11.MechanismInvalid,
    pkcs11.MechanismParamInvalid,
)
DECRYPTION_ERRORS: Final = (
    pkcs11.DataInvalid,
    pkcs11.DataLenRange,
    pkcs11.EncryptedDataInvalid,
    pkcs11.EncryptedDataLenRange,
    pkcs11.FunctionFailed,
    pkcs11.GeneralError,  # SoftHSM's result for a wrong tag or padding
)
_PIN_ERRORS: Final = (pkcs11.PinExpired, pkcs11.PinIncorrect, pkcs11.PinInvalid, pkcs11.PinLenRange, pkcs11.PinLocked)

_retained_library_ids: Final[set[int]] = set()
_libraries: Final[dict[str, tuple[str, threading.Lock]]] = {}
"""Maps each library's real path to the path it was first loaded by, and to the lock that serializes its calls.

A vendor's library need not be thread-safe, can be initialized only once, and has one login state for the process.
"""


class PINRejected(SealRefused):
    """The token rejected the PIN, in this call or in an earlier one."""


class PINWithheld(SealRefused):
    """The PIN was not sent, because the token's last login, by any client, failed."""


@dataclass(frozen=True, slots=True)
class PKCS11LoginSettings:
    """A token and its PIN. The token must match all of `slot`, `label` and `serial` that are set."""

    library: str
    slot: int | None
    label: str
    pin: str = field(repr=False)
    serial: str = ""
    needs_write_session: bool = False


class TokenSessions:
    """Runs callbacks in sessions with one token. `pin_advice` is appended to the error for a rejected PIN."""

    def __init__(self, login: PKCS11LoginSettings, pin_advice: str) -> None:
        self._login = login
        self._pin_advice = pin_advice
        self._pin_error = ""

    async def call[T](self, work: Callable[[Session], T], *, may_follow_failed_login: bool = True) -> T:
        """Run `work` in a daemon thread, because a call into a hung library can be neither canceled nor joined.

        Without `may_follow_failed_login`, raises PINWithheld while the token counts a failed login.
        """
        result = _threads.submit(lambda: self._run_in_session(work, may_follow_failed_login=may_follow_failed_login))
        try:
            return await asyncio.wait_for(asyncio.wrap_future(result), CALL_TIMEOUT_SECONDS)
        except TimeoutError:
            raise SealUnavailable(f"no response from the HSM within {CALL_TIMEOUT_SECONDS:.0f} seconds") from None

    def _run_in_session[T](self, work: Callable[[Session], T], *, may_follow_failed_login: bool) -> T:
        path, lock = _libraries.setdefault(
            os.path.realpath(self._login.library), (self._login.library, threading.Lock())
        )
        if not lock.acquire(timeout=CALL_TIMEOUT_SECONDS):
            raise SealUnavailable("an earlier call to the HSM has not returned")
        library = None
        try:
            with _lock_logins(path):
                library = _load_library(path)  # SoftHSM misses a token whose file another process's login is rewriting
                session = self._open_session(library, may_follow_failed_login=may_follow_failed_login)
            with session:
                return work(session)
        except MECHANISM_ERRORS as error:
            raise SealRefused(
                f"the HSM rejected mechanism or rsa_oaep_hash for this key: {get_error_name(error)}"
            ) from None
        except PKCS11Error as error:
            if library is not None:
                # Many libraries reconnect and find new tokens only when they are initialized.
                _finalize_library(library, path)
            raise SealUnavailable(f"the HSM is unavailable: {get_error_name(error)}") from None
        finally:
            lock.release()

    def _open_session(self, library: Any, *, may_follow_failed_login: bool) -> Session:
        """Log in. A rejected PIN is never sent again, because a few more attempts would lock the token."""
        login = self._login
        if not self._pin_error:
            slots = [slot for slot in library.get_slots(token_present=True) if login.slot in {None, slot.slot_id}]
            tokens = [
                token
                for token in (slot.get_token() for slot in slots)
                if login.label in {"", token.label} and login.serial.encode() in {b"", token.serial}
            ]
            if not tokens:
                raise pkcs11.NoSuchToken
            if len(tokens) > 1:
                raise SealRefused("several tokens have this token_label; set slot too")
            _require_spare_attempt(tokens[0].flags, may_follow_failed_login=may_follow_failed_login)
            try:
                session: Session = tokens[0].open(rw=login.needs_write_session, user_pin=login.pin)
            except _PIN_ERRORS as error:
                self._pin_error = get_error_name(error)
            else:
                return session
        raise PINRejected(f"the HSM rejected the PIN ({self._pin_error}); {self._pin_advice}")


def _require_spare_attempt(flags: TokenFlag, *, may_follow_failed_login: bool) -> None:
    """Raise SealRefused unless the token can afford a failed login. Its flags count the failures of all clients."""
    if flags & TokenFlag.USER_PIN_LOCKED:
        raise SealRefused("the token's PIN is locked; unlock it with the HSM's own tools")
    if flags & TokenFlag.USER_PIN_FINAL_TRY:
        raise SealRefused(
            "the PIN was not sent, because one more failed login locks the token; "
            "log in with the HSM's own tools to reset its count"
        )
    if flags & TokenFlag.USER_PIN_COUNT_LOW and not may_follow_failed_login:
        raise PINWithheld("the PIN was not sent, because the token's last login failed")


@contextmanager
def _lock_logins(library_path: str) -> Iterator[None]:
    """Serialize the logins of this host's processes, so that each reads the flags that the previous one left.

    The lock is on the library, which all of them can open. So can other users, so the login proceeds without the lock
    after a timeout.
    """
    deadline = time.monotonic() + LOGIN_LOCK_TIMEOUT_SECONDS
    with ExitStack() as stack:
        with suppress(OSError):  # the dynamic loader resolves the name, or the file system has no such locks
            file = stack.enter_context(Path(library_path).open("rb"))
            while time.monotonic() < deadline:
                with suppress(BlockingIOError):
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                time.sleep(_LOGIN_LOCK_POLL_SECONDS)
        yield


def _load_library(path: str) -> Any:
    try:
        library = pkcs11.lib(path)
    except PKCS11Error as error:
        raise SealUnavailable(f"lib cannot be loaded or initialized: {get_error_name(error)}") from None
    if id(library) not in _retained_library_ids:
        # Never release the object: its destructor calls into the library, which would block the exit if the HSM hangs.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(library))
        _retained_library_ids.add(id(library))
    return library


class _FunctionList(ctypes.Structure):
    """The start of `CK_FUNCTION_LIST`."""

    _fields_ = (
        ("version", ctypes.c_ubyte * 2),
        ("C_Initialize", ctypes.c_void_p),
        ("C_Finalize", ctypes.CFUNCTYPE(ctypes.c_ulong, ctypes.c_void_p)),
    )


def _finalize_library(library: Any, path: str) -> None:
    """Finalize through ctypes, which releases the GIL. python-pkcs11 holds the GIL, so a hang would stop the node."""
    functions = ctypes.POINTER(_FunctionList)()
    if ctypes.CDLL(path).C_GetFunctionList(ctypes.byref(functions)) == 0:
        functions.contents.C_Finalize(None)
    with suppress(PKCS11Error):
        library.finalize()  # returns at once, and marks the object as uninitialized


def require_responsive(session: Session) -> None:
    """Raise PKCS11Error if the token fails a search. Tokens report an outage and invalid input with the same errors."""
    list(session.get_objects({Attribute.CLASS: ObjectClass.SECRET_KEY, Attribute.LABEL: "strongroom health check"}))


def get_error_name(error: PKCS11Error) -> str:
    """Return only the error's class name, because its message may reveal a path in the unauthenticated seal status."""
    return type(error).__name__
