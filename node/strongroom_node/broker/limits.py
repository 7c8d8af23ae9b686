"""The broker's limits and timeouts. The manual's page lists them, and a test keeps both equal."""

from typing import Final

HEAD_BYTES_MAX: Final = 64 * 1024
"""The first line and the headers of a request or a response. Few APIs accept or send more than half of this."""
HEADERS_MAX: Final = 200
"""The headers of a request or a response; twice the limit of Apache and of Python's client."""
PATH_ESCAPES_MAX: Final = 2048
"""The percent signs of a path, which are slow to decode. A fully encoded S3 key has 1,024."""
KEY_BYTES_MAX: Final = 8 * 1024
"""The longest header that nginx and Apache accept. It also bounds the work of masking each chunk."""

CONNECTIONS_MAX: Final = 384
"""Connections whose caller is authorized. Each needs two files, and all limits together fewer than the usual 1,024."""
RESERVED_CONNECTIONS: Final = 128
"""The last of them on a shared broker, which only tokens with few connections get, so that one cannot take them all."""
FEW_CONNECTIONS: Final = 16
"""A token with this many gets no reserved connection. One run of npm needs 15."""
ALL_CONNECTIONS_MAX: Final = 512
"""Also those whose caller is not yet authorized. They get the remainder, and displace only each other."""
IDLE_UPSTREAMS_MAX: Final = 64
"""Connections to upstreams that wait for another request; enough for four concurrent runs of npm."""
SERVER_CONNECTIONS_MAX: Final = 16
"""A shared broker's concurrent requests to the server; as many as the client keeps open."""
SERVER_CONNECTIONS_PER_CALLER_MAX: Final = 8
"""Those of one token, or of one address before its connections are authorized. A flood then delays only its sender."""

HEAD_TIMEOUT_SECONDS: Final = 10.0
"""For each TLS handshake of a caller, and for each request's head until the caller is authorized."""
IDLE_TIMEOUT_SECONDS: Final = 120.0
"""For the next request of an authorized caller. Go's pool closes first, after 90 seconds."""
SERVER_TIMEOUT_SECONDS: Final = 4.5
"""For the decision and the read of the secret together, with retries. The 503 is due within five seconds."""
CONNECT_TIMEOUT_SECONDS: Final = 10.0
"""For an outbound connection: the name lookup, a company's proxy, and the TLS handshake."""
STALL_TIMEOUT_SECONDS: Final = 900.0
"""For a request or a tunnel in which no byte moves. The clients of language models wait ten minutes for a response."""
UPSTREAM_IDLE_SECONDS_MAX: Final = 30.0
"""How long an upstream connection is reused. A NAT gateway may drop an older one without telling either side."""
UNREPEATABLE_IDLE_SECONDS_MAX: Final = 1.0
"""The same for a request that cannot be repeated. Gunicorn closes an idle connection after two seconds."""
LINGER_SECONDS: Final = 2.0
"""How long input is discarded before a close, which would otherwise reset the connection and destroy the response."""
