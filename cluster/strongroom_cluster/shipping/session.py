"""Link sessions: symmetric keys, so that a link's frequent messages need no public-key operations.

See docs/design/sites.md#link-sessions.

A link is the connection between two sites, which are clusters that take part in replication.

The key agreement is signed ephemeral Diffie-Hellman, as in TLS 1.3: a signed request and its signed response each carry
a new X25519 key share. HKDF-SHA256 derives one AES-256-GCM key per direction from the shared secret, with both sites'
link keys and both shares as context.

A message is: version (1) | receiver's public keys (64) | sender's public keys (64) | session ID (32) | nonce (12) |
ciphertext | tag (16). Everything before the nonce is associated data. Like the signed envelope, a session does not
detect replays: the nonces inside the messages do.
"""

from collections import deque
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongroom_cluster.shipping.envelope import REQUEST, RESPONSE, SESSION_VERSION, Direction, EnvelopeInvalid
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.errors import FrameInvalid

SESSION_TTL_SECONDS: Final = 600.0
"""A session's lifetime, which limits the use of a stolen key.

A secondary pulls the log 3,000 times in this period, so the cost of one key agreement is negligible.
"""

SESSIONS_PER_LINK_MAX: Final = 8
"""The limit of cached sessions per link.

The other site's active node needs one session. Each of that site's other nodes may start one after it is unsealed.
"""


class LinkSession:
    """One site's end of a session. `now` is a monotonic time in seconds. It can be used on any thread."""

    def __init__(
        self, own_keys: bytes, peer_keys: bytes, session_id: bytes, sending: AEAD, receiving: AEAD, now: float
    ) -> None:
        self.link_keys = (own_keys, peer_keys)
        self._outgoing_header = SESSION_VERSION + peer_keys + own_keys + session_id
        self._incoming_header = SESSION_VERSION + own_keys + peer_keys + session_id
        self._sending = sending
        self._receiving = receiving
        self._expires_at = now + SESSION_TTL_SECONDS

    def is_expired(self, now: float) -> bool:
        """Return whether the session must no longer be used for a new request."""
        return now >= self._expires_at

    def matches_header(self, message: bytes) -> bool:
        """Return whether the unauthenticated header of a received message identifies this session."""
        return message.startswith(self._incoming_header)

    def seal(self, plaintext: bytes) -> bytes:
        """Encrypt a message for the other site."""
        return self._outgoing_header + self._sending.seal(plaintext, self._outgoing_header)

    def open(self, message: bytes) -> bytes:
        """Authenticate and decrypt a message from the other site. Raises EnvelopeInvalid."""
        header_bytes = len(self._incoming_header)
        try:
            return self._receiving.open(message, message[:header_bytes], header_bytes)
        except FrameInvalid as error:
            raise EnvelopeInvalid("the message was modified, or is not from the other site") from error


class KeyAgreement:
    """One site's ephemeral key for one session, from `KEY_BYTES` random bytes.

    `own_keys` and `peer_keys` are the public link keys. Send `key_share`, and accept the other site's, only in a signed
    message: the signatures are all that authenticates the session.
    """

    def __init__(self, own_keys: bytes, peer_keys: bytes, private_key: bytes) -> None:
        self._own_keys = own_keys
        self._peer_keys = peer_keys
        self._private_key = X25519PrivateKey.from_private_bytes(private_key)
        self.key_share = self._private_key.public_key().public_bytes_raw()

    def derive_client_session(self, server_share: bytes, now: float) -> LinkSession:
        """Derive the session of the site that sends the requests. Raises EnvelopeInvalid."""
        transcript = self._own_keys + self._peer_keys + self.key_share + server_share
        requests, responses = self._derive_ciphers(server_share, transcript)
        return LinkSession(self._own_keys, self._peer_keys, server_share, requests, responses, now)

    def derive_server_session(self, client_share: bytes, now: float) -> LinkSession:
        """Derive the session of the site that responds. Its key share is the session ID. Raises EnvelopeInvalid."""
        transcript = self._peer_keys + self._own_keys + client_share + self.key_share
        requests, responses = self._derive_ciphers(client_share, transcript)
        return LinkSession(self._own_keys, self._peer_keys, self.key_share, responses, requests, now)

    def _derive_ciphers(self, peer_share: bytes, transcript: bytes) -> tuple[AEAD, AEAD]:
        """Return the ciphers for requests and for responses."""
        try:
            shared_secret = self._private_key.exchange(X25519PublicKey.from_public_bytes(peer_share))
        except ValueError as error:
            raise EnvelopeInvalid("the other site's key share is invalid") from error

        def derive_cipher(direction: Direction) -> AEAD:
            info = direction + SESSION_VERSION + transcript
            return AEAD(HKDF(SHA256(), KEY_BYTES, salt=None, info=info).derive(shared_secret))

        return derive_cipher(REQUEST), derive_cipher(RESPONSE)


class SessionCache:
    """The sessions in which a node accepts requests. One link cannot evict the sessions of another."""

    def __init__(self) -> None:
        self._sessions: dict[tuple[bytes, bytes], deque[LinkSession]] = {}

    def add(self, session: LinkSession) -> None:
        """Add a session, and evict the link's oldest session if the limit is exceeded."""
        self._sessions.setdefault(session.link_keys, deque(maxlen=SESSIONS_PER_LINK_MAX)).appendleft(session)

    def find(self, own_keys: bytes, peer_keys: bytes, message: bytes, now: float) -> LinkSession:
        """Evict a link's expired sessions, and return the session in a message's header. Raises EnvelopeInvalid."""
        sessions = self._sessions.get((own_keys, peer_keys), deque())
        while sessions and sessions[-1].is_expired(now):  # they expire in the order of their creation
            sessions.pop()
        for session in sessions:
            if session.matches_header(message):
                return session
        raise EnvelopeInvalid("the link session is unknown or has expired")
