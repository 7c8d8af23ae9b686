"""A fake TOTP authenticator app, which enrolls from a QR code and generates passcodes."""

import base64
from urllib.parse import parse_qs, urlsplit

from cryptography.hazmat.primitives.hashes import SHA1, SHA256, SHA512
from cryptography.hazmat.primitives.twofactor.totp import TOTP

HASHES = {"SHA1": SHA1, "SHA256": SHA256, "SHA512": SHA512}


class Authenticator:
    """One account. `clock` gives Unix seconds."""

    def __init__(self, url, clock):
        self.url, self.clock = urlsplit(url), clock
        parameters = {name: values[0] for name, values in parse_qs(self.url.query).items()}
        secret = parameters["secret"]
        key = base64.b32decode(secret + "=" * (-len(secret) % 8))
        self.period, self.issuer = int(parameters["period"]), parameters["issuer"]
        self._totp = TOTP(
            key, int(parameters["digits"]), HASHES[parameters["algorithm"]](), self.period, enforce_key_length=False
        )

    def passcode(self, *, steps=0):
        """Return the passcode of the current time step, or of one at an offset."""
        return self._totp.generate(int(self.clock()) + steps * self.period).decode()
