"""Translation of seal and barrier errors into request errors."""

from collections.abc import Iterator
from contextlib import contextmanager

from strongroom_node.sdk.errors import BadRequest, Internal, Sealed, Unavailable
from strongroom_storage.errors import (
    BarrierInitialized,
    BarrierSealed,
    BarrierUninitialized,
    RootKeyInvalid,
)
from strongroom_storage.seal.errors import SealConfigInvalid, SealError, SealRefused, SealUnavailable


@contextmanager
def translate_errors(prefix: str = "") -> Iterator[None]:
    """Translate the storage layer's errors, prepending `prefix` to the messages of those caused by key shares.

    Wrong shares and wrong share counts are client errors and return 400, even where Vault returns 500.
    """
    try:
        yield
    except SealUnavailable as error:
        raise Unavailable(f"the seal is unreachable: {error}") from error
    except SealRefused as error:
        raise Unavailable(f"the seal rejected the request: {error}") from error
    except SealConfigInvalid as error:
        raise Internal(str(error)) from error
    except SealError as error:
        raise BadRequest(prefix + str(error)) from error
    except BarrierSealed as error:
        raise Sealed from error
    except BarrierInitialized as error:
        raise BadRequest("Vault is already initialized") from error
    except BarrierUninitialized as error:
        raise BadRequest("Vault is not initialized") from error
    except RootKeyInvalid as error:
        raise Internal("the stored root key cannot decrypt the keyring") from error
