"""The errors of a takeover, which converts a Vault or OpenBao backup into our storage.

The operator sees their messages, so a message may name an item but never contains a stored value.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import PurePath
from traceback import extract_tb
from typing import Final

import lmdb

from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import InputRefused, StorageError


class TakeoverFailed(Exception):
    """The takeover cannot continue, and the target storage is unchanged."""


class Omitted(Exception):
    """The current item cannot be converted for the new cluster. The message is the reason in the report."""


class FormatInvalid(Omitted):
    """Bytes do not have the expected encoding."""


class Obsolete(Exception):
    """No client can use the current item, such as a revoked token, so it is dropped without the operator's consent."""


_FATAL_ERRORS: Final = (TakeoverFailed, StorageError, OSError, MemoryError, lmdb.Error)


def is_item_error(error: BaseException) -> bool:
    """Return whether an exception concerns only the data that was being converted, and not the run itself."""
    return isinstance(error, InputRefused) or (isinstance(error, Exception) and not isinstance(error, _FATAL_ERRORS))


def describe_item_error(error: BaseException) -> str:
    """Return the reason why an item was omitted, for the report.

    Messages from decoders and validators may quote stored values, so only their error type, file and line are reported.
    """
    if isinstance(error, Omitted | InputRefused):
        return str(error)
    frames = extract_tb(error.__traceback__)
    frame = next(
        (candidate for candidate in reversed(frames) if "converters" in PurePath(candidate.filename).parts), frames[-1]
    )
    problem = "has a setting that fails validation" if isinstance(error, RequestError) else "cannot be decoded"
    return f"it {problem} ({type(error).__name__} at {PurePath(frame.filename).name}:{frame.lineno})"


@contextmanager
def omit_on_error(reason: str) -> Iterator[None]:
    """Convert a parser's or validator's error to `Omitted`, with a reason that the operator can act on."""
    try:
        yield
    except Omitted, Obsolete:
        raise
    except Exception as error:
        if is_item_error(error):
            raise Omitted(reason) from error
        raise
