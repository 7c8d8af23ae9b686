"""Overwrite secrets in a stream with asterisks. No I/O.

The output has the length of the input, so `Content-Length` stays right. It does not depend on how the stream is split.
"""

from collections.abc import Sequence


def mask_secrets(data: bytes, secrets: Sequence[bytes]) -> bytes:
    """Return complete data with every occurrence of a secret overwritten."""
    return _overwrite_occurrences(data, data, secrets)


class StreamMasker:
    """Masks one stream. It delays the end of a chunk only while that could be the start of a secret."""

    def __init__(self, secrets: Sequence[bytes]) -> None:
        self._secrets = secrets
        self._delayed = b""
        self._delayed_output = b""
        """`_delayed` with its asterisks so far: the end of one occurrence can be the start of the next."""

    def mask_chunk(self, chunk: bytes) -> bytes:
        """Return the bytes that can be sent after a chunk has arrived."""
        data = self._delayed + chunk
        output = _overwrite_occurrences(data, self._delayed_output + chunk, self._secrets)
        split = min((_find_partial_occurrence(data, secret) for secret in self._secrets), default=len(data))
        self._delayed = data[split:]
        self._delayed_output = output[split:]
        return output[:split]

    def finish(self) -> bytes:
        """Return the delayed bytes of a complete stream. Those of a truncated one may be most of a secret."""
        return self._delayed_output


def _overwrite_occurrences(data: bytes, output: bytes, secrets: Sequence[bytes]) -> bytes:
    """Return `output` with asterisks wherever `data` has a secret. Occurrences may overlap."""
    masked = None  # most chunks have no secret, and are not copied
    for secret in secrets:
        start = -1
        while (start := data.find(secret, start + 1)) >= 0:
            masked = masked or bytearray(output)
            masked[start : start + len(secret)] = b"*" * len(secret)
    return output if masked is None else bytes(masked)


def _find_partial_occurrence(data: bytes, secret: bytes) -> int:
    """Return the first position from which the rest of the data is an incomplete secret, or else its length."""
    start = max(len(data) - len(secret), -1)
    while (start := data.find(secret[0], start + 1)) >= 0:
        if secret.startswith(data[start:]):
            return start
    return len(data)
