"""Named records of an engine, such as roles, and the paths that manage them.

Declare a record type once, with its storage prefix. Only its fields and validation rules remain to be written:

    class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
        ttl: float = 0.0

    ROLES: Final = Records("role/", Role)

    def _update_role(before: Role | None, request: Request) -> Role:
        role = apply_request_fields(before or Role(), request)
        if role.ttl > DAY:
            raise BadRequest("ttl is at most a day")
        return role

    PATHS = ROLES.paths(
        "roles/{name}",
        fields={"name": Text("Name of the role."), "ttl": Duration("How long credentials last.")},
        build_record=_update_role,
        describe=msgspec.structs.asdict,
        help="Manage roles.",
        list_help="List roles.",
    )

This declares two paths: `roles` lists names with pagination, and `roles/<name>` reads, writes and deletes a record.

- The engine reads a role with `ROLES.get(engine.view, name)`, or with `ROLES.get(tx, name)` inside a transaction.
- A singleton record has no name and no list: `Records("config", Config).paths("config", ...)`.
- A write that must await something (another server, key generation) needs its own handler, passed as `write`. It awaits
  first and finishes with `await ROLES.update_from_request(engine, request, build_record)`. Other handlers can be
  replaced too.
- Dependent writes, and checks that can veto a change, belong in `on_change`, which runs in the transaction.
- A new field of a stored record needs a default, because every later version must decode records that lack it.
- `tests/support/suites/record_suite.py` has an example of each record type, and tests them all.
"""

import builtins
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Container, Mapping
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from types import UnionType
from typing import Any, Final, Unpack

import msgspec

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Field
from strongroom_node.sdk.names.validation import list_stored_spellings, validate_name
from strongroom_node.sdk.path import Handler, Hints, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

type RecordBuilder[T] = Callable[[T | None, Request], T]
"""Computes the new record from the previous one and the request, without side effects. Raises BadRequest."""
type OnChange[T] = Callable[[Transaction, str, T | None, T | None], None]
"""Receives the key and the old and new records (None if absent). Raises BadRequest to veto the change."""

ROLES_MAX: Final = 10_000
"""Maximum roles of a mount that creates accounts in external systems. More than this indicates a mistake."""

_encode: Final = msgspec.msgpack.Encoder().encode


class Records[T]:
    """One record type under a storage prefix. A `prefix` without a trailing slash is the key of a singleton record."""

    def __init__(
        self,
        prefix: str,
        kind: type[T] | UnionType,
        *,
        field: str = "name",
        key: Callable[[str], str] = validate_name,
        name_of: Callable[[str], str] | None = None,
        built_in: Mapping[str, T] | None = None,
        on_change: OnChange[T] | None = None,
        view: Callable[[Any], StorageView] = attrgetter("view"),
        encode: Callable[[T], bytes] = _encode,
        decode: Callable[[bytes], T] | None = None,
        count_max: int = 0,
    ) -> None:
        """Declare a record type.

        `field` is the URL capture that holds the name. `key` converts the name to the last segment of a storage key, or
        raises UnsupportedPath. `name_of` is the inverse of a `key` that encodes names.

        `built_in` holds default records by key, which apply while nothing is stored under that key. The key of a
        singleton is "".

        At `count_max` records, the paths reject new records but still update existing ones.
        """
        self.prefix = prefix
        self.decode: Callable[[bytes], T] = decode or msgspec.msgpack.Decoder(kind).decode
        self._encode = encode
        self._field = field
        self._key = key
        self._name_of = name_of
        self._built_in = built_in or {}
        self._on_change = on_change
        self._view = view
        self._count_max = count_max

    def get(self, source: StorageView | Transaction, key: str = "") -> T | None:
        """Return the record under a key, as seen by a view or a transaction."""
        stored_record = source.get_cached(self.prefix + key, self.decode)
        return self._built_in.get(key) if stored_record is None else stored_record

    def put(self, tx: Transaction, key: str, before: T | None, after: T | None) -> None:
        """Write a record, or delete it if `after` is None, after running `on_change`."""
        if self._on_change is not None:
            self._on_change(tx, key, before, after)
        if after is None:
            tx.delete(self.prefix + key)
        else:
            tx.put(self.prefix + key, self._encode(after))

    def names(self, source: StorageView | Transaction, after: str = "", limit: int = -1) -> builtins.list[str]:
        """Return the sorted names that follow `after`, at most `limit` of them (-1 for all)."""
        if self._name_of is None:
            page = source.list_page(self.prefix, after, limit)
            names = sorted({*page, *self._built_in}) if self._built_in else page
        else:
            names = sorted(map(self._name_of, source.list_page(self.prefix)))  # keys may sort differently from names
        return names[bisect_right(names, after) :][: limit if limit > 0 else None]

    def decode_name(self, key: str) -> str:
        """Return the name of the record under a key."""
        return key if self._name_of is None else self._name_of(key)

    def all(self, source: StorageView | Transaction) -> dict[str, T]:
        """Return all records by key."""
        records_by_key = {key: self.get(source, key) for key in (*source.list_page(self.prefix), *self._built_in)}
        return {key: record for key, record in records_by_key.items() if record is not None}

    async def load_all(self, view: StorageView) -> dict[str, T]:
        """Return all records by key like `all`, and let other requests run meanwhile. The result is not a snapshot."""
        keys = (*view.list_page(self.prefix), *self._built_in)
        return {key: record async for key in iter_time_sliced(keys) if (record := self.get(view, key)) is not None}

    def key(self, request: Request) -> str:
        """Return the key of the record that a request names. Raises UnsupportedPath for an invalid name."""
        return self._key(request.fields[self._field]) if self.prefix.endswith("/") else ""

    def locate(self, _engine: Any, captures: Mapping[str, str]) -> str:
        """Return the storage key of the record that a URL names, for `Path.locate_record`. Raises UnsupportedPath."""
        return self.prefix + (self._key(captures[self._field]) if self.prefix.endswith("/") else "")

    def locate_version(self, engine: Any, request: Request) -> RecordKeys:
        """Return the key of the record that a request names, for `Path.locate_version`. Raises UnsupportedPath."""
        view = self._view(engine)
        return view.locate_record(self.prefix + self.keys(engine, view, self.key(request))[0])

    def keys(self, engine: Any, source: StorageView | Transaction, key: str) -> builtins.list[str]:
        """Return the stored keys that equal `key` or differ from it only in the form of a Greek lowercase sigma.

        `key` comes first if it is stored. If no such key is stored, return `[key]`.
        """
        if self._name_of is None or "%CF%8" not in key or engine.has_case_sensitive_names:
            return [key]
        keys = list_stored_spellings(key, lambda start: source.list_page(self.prefix, start, 1))
        return [spelling for spelling in keys if self.get(source, spelling) is not None] or [key]

    def find(self, engine: Any, request: Request) -> T | None:
        """Return the record that a request names, or None."""
        view = self._view(engine)
        return self.get(view, self.keys(engine, view, self.key(request))[0])

    async def update_from_request(self, engine: Any, request: Request, build_record: RecordBuilder[T]) -> T:
        """Apply `build_record` to the record that a request names, then store and return the result."""
        key = self.key(request)
        with self._view(engine).transaction() as tx:
            key = self.keys(engine, tx, key)[0]
            before = self.get(tx, key)
            after = build_record(before, request)
            self.put(tx, key, before, after)
        await tx.commit()
        return after

    async def delete(self, engine: Any, request: Request) -> Response | None:
        """Delete the record that a request names, if it exists."""
        key = self.key(request)
        with self._view(engine).transaction() as tx:
            key = self.keys(engine, tx, key)[0]
            before = self.get(tx, key)
            if before is not None:
                self.put(tx, key, before, None)
        await tx.commit()
        return None

    async def list(self, engine: Any, request: Request) -> Response | None:
        """Return one page of record names."""
        return listing(self.names(self._view(engine), *request.page))

    def exists(self, engine: Any, request: Request) -> bool:
        """Return whether the record that a request names exists."""
        return self.find(engine, request) is not None

    def paths(
        self,
        pattern: str,
        *,
        fields: Mapping[str, Field],
        help: str,  # noqa: A002 -- the name that `Path` uses
        describe: Callable[[T], dict[str, Any]] | None = None,
        build_record: RecordBuilder[T] | None = None,
        read: Handler | None = None,
        write: Handler | None = None,
        delete: Handler | None = None,
        list: Handler | None = None,  # noqa: A002 -- the name that `Path` uses
        list_help: str = "",
        has_create: bool = False,
        response_fields: Mapping[str, Field] | None = None,
        setting: bool = True,
        watchable: bool = False,
        allowed_during_takeover_hold: bool | None = None,
        **hints: Unpack[Hints],
    ) -> tuple[Path, ...]:
        """Return the path that lists the names, and the path that reads, writes and deletes a record.

        `describe` builds the data of a read response and must omit secrets. With `has_create`, a policy needs `create`
        for new records and `update` for existing ones; otherwise it needs `update` for both. Vault decides this per
        path. A singleton is not listed, and cannot be deleted unless `delete` is given. `response_fields` is as in
        `Path`, and `hints` describe the record's path, mostly for the web UI.

        `sys/settings` reports the output of `describe` as operator configuration, unless `setting` is False.
        With `describe` or `build_record`, `read` or `write` replaces only the handler. Such a write returns no data.
        `watchable` allows `sys/watch`. The responses must then depend only on the records, in the engine's own view.

        `allowed_during_takeover_hold` allows writes during the hold, the period after a takeover in which the cluster
        changes no external system. It is True by default unless the engine has its own `write` or `delete`.
        """
        is_collection = self.prefix.endswith("/")
        update = write if write or build_record is None else partial(self._write, build_record)
        if self._count_max and update is not None:
            update = partial(self._write_within_limit, update)
        has_default_delete = delete in {None, self.delete}
        if allowed_during_takeover_hold is None and (write is None or build_record is not None) and has_default_delete:
            allowed_during_takeover_hold = True
        record_path = Path(
            pattern,
            fields=fields,
            read=read if read or describe is None else partial(self._read, describe),
            update=update,
            delete=delete or (self.delete if is_collection else None),
            exists=self.exists if has_create else None,
            response_fields=response_fields or {},
            setting=setting and describe is not None,
            rebuild_response=self._rebuild_response if build_record is not None and has_default_delete else None,
            locate_version=self.locate_version,
            locate_record=self.locate if watchable else None,
            allowed_during_takeover_hold=allowed_during_takeover_hold,
            help=help,
            **hints,
        )
        if not is_collection:
            return (record_path,)
        return self._build_list_path(pattern, list or self.list, list_help, watchable=watchable), record_path

    def _build_list_path(self, record_pattern: str, handler: Handler, help_text: str, *, watchable: bool) -> Path:
        pattern = record_pattern.rpartition("/")[0]
        get_listing_prefix = (lambda _engine, _captures: self.prefix) if watchable else None
        return Path(pattern, fields=PAGE_FIELDS, list=handler, locate_listing=get_listing_prefix, help=help_text)

    async def _read(self, describe: Callable[[T], dict[str, Any]], engine: Any, request: Request) -> Response | None:
        record = self.find(engine, request)
        return None if record is None else Response(data=with_whole_seconds(describe(record)))

    async def _write_within_limit(self, write: Handler, engine: Any, request: Request) -> Response | None:
        if self.find(engine, request) is None and self._view(engine).count(self.prefix) >= self._count_max:
            raise BadRequest(f"the limit of {self._count_max} entries per mount has been reached: use another mount")
        return await write(engine, request)

    async def _write(self, build_record: RecordBuilder[T], engine: Any, request: Request) -> Response | None:
        await self.update_from_request(engine, request, build_record)
        return None

    async def _rebuild_response(self, engine: Any, request: Request) -> Response | None:
        """Return the empty response of a committed write. Raises NotFound if the request did not write this record."""
        if self._view(engine).prefix + self.prefix + self.key(request) not in request.written:
            raise NotFound
        return None


@dataclass(frozen=True, slots=True)
class RecordCheck[T]:
    """A validation that every write of a record type passes. `operator health` lists the stored records that fail it.

    `path` is the API path within the mount, up to the record's name. `validate` is the function that the write calls.
    It raises BadRequest with a message that contains no secret.
    """

    path: str
    records: Records[T]
    validate: Callable[[T], None]

    def wrap_builder(self, build_record: RecordBuilder[T]) -> RecordBuilder[T]:
        """Return a builder for API writes, which also validates. A takeover uses `build_record` itself."""

        def build_valid_record(before: T | None, request: Request) -> T:
            record = build_record(before, request)
            self.validate(record)
            return record

        return build_valid_record

    async def iter_rejections(
        self, view: StorageView, paths: Container[str] | None = None
    ) -> AsyncIterator[tuple[str, str]]:
        """Yield the API path and the error of each record that fails the validation, among `paths` if given."""
        prefix = self.records.prefix
        async for key in iter_time_sliced(view.list_page(prefix) if prefix.endswith("/") else ("",)):
            path = self.path + self.records.decode_name(key)
            if (paths is not None and path not in paths) or (packed := view.get(prefix + key)) is None:
                continue
            try:
                self.validate(self.records.decode(packed))  # `Records.get` would fill the cache
            except BadRequest as error:
                yield path, str(error)


def with_whole_seconds(data: dict[str, Any]) -> dict[str, Any]:
    """Return response data with durations as integers, because Go clients such as Terraform reject 3600.0."""
    return {name: int(value) if isinstance(value, float) else value for name, value in data.items()}


def apply_request_fields[Struct: msgspec.Struct](record: Struct, request: Request, **changes: Any) -> Struct:
    """Return a copy of the record, updated from the request fields that match its field names, then from `changes`."""
    request_values = {name: value for name, value in request.fields.items() if name in record.__struct_fields__}
    tuple_values = {name: tuple(value) for name, value in request_values.items() if isinstance(value, list)}
    return msgspec.structs.replace(record, **{**request_values, **tuple_values, **changes})
