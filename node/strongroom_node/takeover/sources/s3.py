"""Read the records of a stopped Vault from its `s3` storage, where each is an object below the configured path.

Importing this module needs the extra `backup`. It bypasses `ObjectStore`, whose names cannot hold Vault's keys.
"""

import asyncio
import hashlib
import re
from asyncio import Runner
from collections.abc import Generator, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from obstore import exceptions
from obstore.store import S3Store

from strongroom_node.backup.object_stores.buckets import HEADER_VALUE
from strongroom_node.backup.object_stores.cloud import RETRY_CONFIG, build_client_options, classify_error
from strongroom_node.sdk.cloud.aws.partitions import build_service_host
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.snapshot import RECORD_BYTES_MAX

if TYPE_CHECKING:
    from obstore import ObjectMeta
    from obstore.store import ClientConfig, S3Config, S3Credential

_CONCURRENT_READS_MAX: Final = 64
_BATCH_BYTES_MAX: Final = 16 << 20
_LIST_PAGE_OBJECTS: Final = 1000
_CLIENT_ERRORS: Final = (exceptions.BaseError, OSError, ValueError)
_CHANGED_MESSAGE: Final = "the old storage changed while it was read: stop every old server first"
_TRUE_VALUES: Final = frozenset({"1", "t", "true"})
_IP_ADDRESS: Final = re.compile(r"\[|[\d.]+(:|/|$)")
_CREDENTIAL_NAMES: Final = {
    "access_key_id": "access_key",
    "secret_access_key": "secret_key",
    "session_token": "session_token",
}
_FIXED_CONFIG: Final = {
    "request_payer": False,
    "s3_express": False,
    "server_side_encryption": "AES256",  # no read sends this, whereas `sse-c` would send the environment's key
    "skip_signature": False,
}
"""obstore would take these options from environment variables that Vault ignores."""


def build_client_config(settings: Mapping[str, Any], environ: Mapping[str, str]) -> "S3Config":
    """Translate the stanza, with the environment variables that override it in Vault. Raises TakeoverFailed."""
    bucket = environ.get("AWS_S3_BUCKET") or settings.get("bucket")
    if not bucket:
        raise TakeoverFailed('the old storage "s3" has no bucket')
    region = environ.get("AWS_REGION") or environ.get("AWS_DEFAULT_REGION") or settings.get("region") or "us-east-1"
    config: Any = {"bucket": str(bucket), "region": str(region)}
    if settings.get("access_key"):  # otherwise the client uses the environment, or the machine's role
        if not settings.get("secret_key"):
            raise TakeoverFailed('the old storage "s3" has an access_key but no secret_key')
        config |= {option: str(settings[name]) for option, name in _CREDENTIAL_NAMES.items() if settings.get(name)}
    if endpoint := str(environ.get("AWS_S3_ENDPOINT") or settings.get("endpoint") or ""):
        scheme, _, host = endpoint.rstrip("/").rpartition("://")
        scheme = scheme or ("http" if _is_true(settings.get("disable_ssl")) else "https")
        is_virtual_host = not (_is_true(settings.get("s3_force_path_style")) or _IP_ADDRESS.match(host))
        config["endpoint"] = f"{scheme}://{bucket}.{host}" if is_virtual_host else f"{scheme}://{host}"
        config["virtual_hosted_style_request"] = is_virtual_host
    for option, value in config.items():  # the client would report such a value as a failure to connect
        if option != "secret_access_key" and not HEADER_VALUE.fullmatch(str(value)):  # that key is never sent
            name = _CREDENTIAL_NAMES.get(option, option)
            raise TakeoverFailed(f'the old storage "s3": {name} must not contain whitespace or non-ASCII characters')
    return config  # type: ignore[no-any-return]  # its keys are computed


def create_client(config: "S3Config", prefix: str, options: "ClientConfig") -> S3Store:
    """Create a client whose endpoint and keys the environment cannot change.

    obstore fills each missing option from the environment, so the shell's session token would accompany the stanza's
    keys, or its endpoint would receive them. A credential provider takes precedence over all variables.
    """
    endpoint = config.get("endpoint") or f"https://{build_service_host('s3', config['region'])}"
    fixed_config: Any = {"virtual_hosted_style_request": False, **_FIXED_CONFIG, **config}
    fixed_config |= {"endpoint": endpoint, "aws_endpoint_url_s3": endpoint}
    keys: S3Credential = {
        "access_key_id": fixed_config.pop("access_key_id", ""),
        "secret_access_key": fixed_config.pop("secret_access_key", ""),
        "token": fixed_config.pop("session_token", None),
        "expires_at": None,
    }
    return S3Store(
        prefix=prefix or None,
        config=fixed_config,
        client_options=options,
        retry_config=RETRY_CONFIG,
        credential_provider=keys.copy if keys["access_key_id"] else None,
    )


def _is_true(value: object) -> bool:
    return str(value).lower() in _TRUE_VALUES


def read_s3(
    settings: Mapping[str, Any], environ: Mapping[str, str], runner: Runner
) -> Generator[tuple[bytes, bytes], None, None]:
    """Yield the records, and then check that none has changed since it was listed. Raises TakeoverFailed."""
    config = build_client_config(settings, environ)
    prefix = str(settings.get("path") or "").strip("/")
    options = build_client_options(config, {})  # the environment selects no endpoint here
    if ca_file := environ.get("AWS_CA_BUNDLE"):
        options["root_certificate"] = Path(ca_file).read_bytes()
    try:
        client = create_client(config, prefix, options)
        first_listing = hashlib.sha256()
        for batch in _iter_batches(client):
            first_listing.update(_encode_versions(batch))
            yield from runner.run(_download(client, batch))
        second_listing = hashlib.sha256()
        for batch in _iter_batches(client):
            second_listing.update(_encode_versions(batch))
    except _CLIENT_ERRORS as error:  # its message may quote a credential
        reason = classify_error(error, "list or read", f"s3://{config['bucket']}/{prefix}")
        raise TakeoverFailed(f"the old storage: {reason}") from None
    if first_listing.digest() != second_listing.digest():
        raise TakeoverFailed(_CHANGED_MESSAGE)


def _iter_objects(client: S3Store) -> "Iterator[ObjectMeta]":
    """Yield the objects below `core/` and then the others, without the empty ones that mark a folder."""
    for prefix in ("core", None):
        for page in client.list(prefix, chunk_size=_LIST_PAGE_OBJECTS):
            yield from (entry for entry in page if entry["size"] and (prefix or not entry["path"].startswith("core/")))


def _iter_batches(client: S3Store) -> "Iterator[list[ObjectMeta]]":
    batch: list[ObjectMeta] = []
    size = 0
    for entry in _iter_objects(client):
        if entry["size"] > RECORD_BYTES_MAX:
            raise TakeoverFailed(f"the old storage: {entry['path']} is too large for a record: check `path`")
        batch.append(entry)
        size += entry["size"]
        if len(batch) >= _CONCURRENT_READS_MAX or size >= _BATCH_BYTES_MAX:
            yield batch
            batch = []
            size = 0
    yield batch


def _encode_versions(batch: "Sequence[ObjectMeta]") -> bytes:
    return "".join(f"{entry['path']}\0{entry['e_tag']}\0" for entry in batch).encode()


async def _download(client: S3Store, batch: "Sequence[ObjectMeta]") -> list[tuple[bytes, bytes]]:
    async def read(entry: "ObjectMeta") -> tuple[bytes, bytes]:
        try:
            response = await client.get_async(entry["path"])
        except FileNotFoundError:
            raise TakeoverFailed(_CHANGED_MESSAGE) from None
        if response.meta["size"] != entry["size"]:
            raise TakeoverFailed(_CHANGED_MESSAGE)
        return entry["path"].encode(), bytes(await response.bytes_async())

    results = await asyncio.gather(*map(read, batch), return_exceptions=True)  # leaves no request running
    records = []
    for result in results:
        if isinstance(result, BaseException):
            raise result
        records.append(result)
    return records
