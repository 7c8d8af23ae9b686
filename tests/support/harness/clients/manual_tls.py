"""A TLS client that hands its ciphertext to the test, which decides what to send."""

import ssl
from contextlib import suppress


class ManualTLSClient:
    """A session on the plain connection of an `edge.Client`."""

    def __init__(self, client, context):
        self.client = client
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname="localhost")

    async def shake_hands(self):
        """Run the handshake. With TLS 1.3, its last flight precedes the next ciphertext."""
        while True:
            with suppress(ssl.SSLWantReadError):
                self._session.do_handshake()
                return self
            self.client.send(self._outgoing.read())
            assert self._incoming.write(await self.client.reader.read(1 << 16))

    def encrypt(self, data):
        self._session.write(data)
        return self._outgoing.read()

    def build_close_notify(self):
        with suppress(ssl.SSLWantReadError):
            self._session.unwrap()
        return self._outgoing.read()

    async def read_to_end(self):
        """Return the remaining plaintext. Raises SSLError unless `close_notify` ends it."""
        self._incoming.write(await self.client.rest())
        data = b""
        with suppress(ssl.SSLZeroReturnError):
            while record := self._session.read(1 << 16):
                data += record
        return data
