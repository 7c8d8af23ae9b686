"""A PKCS#11 token that counts failed logins, in place of a loaded library. It has one AES key.

Source: PKCS#11 2.40, `CK_TOKEN_INFO`. A token may leave the flags `COUNT_LOW` and `FINAL_TRY` unset.
"""

from contextlib import nullcontext
from types import SimpleNamespace

import pkcs11
from pkcs11 import Attribute, KeyType, ObjectClass, TokenFlag

from strongroom_node.seals.pkcs11 import sessions


class FakeToken:
    label = "token"
    serial = b"1"
    slot_id = 0

    def __init__(self):
        self.pin = "first"
        self.attempts_max = 3
        self.has_flags = True
        self.failures = 0
        self.logins = 0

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

    def open(self, user_pin, **_options):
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
