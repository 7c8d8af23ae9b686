"""Import the secrets of KV v1 and KV v2 mounts.

The history of a KV v2 secret is its metadata and its list of versions, in the format of `sys/import/secret`. Its times
and durations are in microseconds.
"""

import hashlib
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from strongroom_client.common.durations import parse_duration
from strongroom_client.json_text import write_json
from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import Collection, ImportContext, RecordIntent
from strongroom_node.cli.importer.servers import ItemFailed, ReadOnlyServer
from strongroom_node.cli.importer.state import encode_canonical

REQUEST_DATA_BYTES_MAX: Final = 2 << 20
"""The amount of version data above which a history is split across requests.

A request may exceed this by one version. Even with JSON escaping, its body stays below 7 MiB.
"""

VERSIONS_MAX: Final = 10_000
"""The maximum number of versions that the target accepts for one secret."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


def parse_time_micros(text: str | None) -> int:
    """Convert an RFC 3339 time to microseconds since the epoch, the precision that the target stores; 0 if empty."""
    return max(0, (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND) if text else 0


def parse_history(metadata: Body) -> Body:
    """Convert metadata to the history that `sys/import/secret` takes. A missing version is marked as destroyed."""
    current_version = metadata["current_version"]
    version_metadata = metadata.get("versions") or {}
    first_version = min(map(int, version_metadata), default=current_version + 1)
    if current_version - first_version >= VERSIONS_MAX:
        raise ItemFailed(f"the secret has more than {VERSIONS_MAX} versions")
    missing_version = {"created_time": metadata["created_time"], "destroyed": True}
    versions = (
        version_metadata.get(str(number), missing_version) for number in range(first_version, current_version + 1)
    )
    return {
        "created": parse_time_micros(metadata["created_time"]),
        "updated": parse_time_micros(metadata["updated_time"]),
        "current": current_version,
        "oldest": metadata["oldest_version"],
        "max_versions": metadata["max_versions"],
        "cas_required": metadata["cas_required"],
        "delete_after": parse_duration(metadata.get("delete_version_after") or "0s") // 1000,
        "custom": metadata.get("custom_metadata") or None,
        "versions": [
            {
                "created": parse_time_micros(version["created_time"]),
                "deleted": parse_time_micros(version.get("deletion_time")),
                "destroyed": version["destroyed"],
            }
            for version in versions
        ],
    }


def index_versions(history: Body | None) -> dict[int, Body]:
    """Return the versions of a history by number."""
    if history is None:
        return {}
    return dict(enumerate(history["versions"], history["current"] - len(history["versions"]) + 1))


def _target_has_data(target_version: Body | None, version: Body) -> bool:
    return (
        target_version is not None
        and not target_version["destroyed"]
        and target_version["created"] == version["created"]
    )


def _is_deleted(version: Body, now: int) -> bool:
    return bool(0 < version["deleted"] <= now)


def build_desired_history(source: Body, target: Body | None, now: int) -> Body:
    """Return the source's history as the target can hold it.

    The source does not return the data of a deleted version. Unless an earlier round copied that data, the version is
    marked as destroyed on the target, because it could never be undeleted there.
    """
    target_versions = index_versions(target)
    versions = [
        {**version, "destroyed": True}
        if _is_deleted(version, now) and not _target_has_data(target_versions.get(number), version)
        else version
        for number, version in index_versions(source).items()
    ]
    return {**source, "versions": versions}


def _digest_data(response: Body | None) -> bytes:
    return hashlib.sha256(encode_canonical(response and (response["data"] or {}))).digest()


def _get_now_micros() -> int:
    return (datetime.now(UTC) - _EPOCH) // _MICROSECOND


class UnversionedSecrets(Collection):
    """The secrets of a KV v1 mount."""

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read a secret."""
        data = await server.read(self.prefix + name)
        return None if data is None else {"data": data}

    async def write(self, name: str, source: Body, _target: Body | None, _record_intent: RecordIntent) -> None:
        """Replace the secret."""
        await self.context.target.write(self.prefix + name, source["data"])


class VersionedSecrets(UnversionedSecrets):
    """The secrets of a KV v2 mount.

    A version's data never changes, so the metadata shows every change. All metadata fields are compared, because a
    deletion does not change `updated_time`.
    """

    def __init__(self, context: ImportContext, kind: str, mount: str, key: str) -> None:
        super().__init__(context, kind, mount + "metadata/", key)
        self._mount = self.location = mount
        self._absent_on_target: set[str] = set()

    async def list_names(self) -> list[str]:
        """List the source's secrets. If the target mount is empty, mark them as absent there to save one read each."""
        names = await super().list_names()
        with suppress(ItemFailed):
            if names and not self.is_target_missing and not await self.context.target.list_names(self.prefix):
                self._absent_on_target = set(names)
        return names

    def build_report_path(self, name: str) -> str:
        """Return the path as `kv get` takes it, unless that is also the path of the configuration or another secret."""
        is_ambiguous = name == "config" or name.startswith("data/")
        return f"{self._mount}data/{name}" if is_ambiguous else self._mount + name

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read the history without data, and for the target also the digest that check-and-set needs."""
        if server is self.context.target and name in self._absent_on_target:
            # If a client has created it since, check-and-set rejects the write, and the retry reads the secret.
            self._absent_on_target.remove(name)
            return None
        response = await super().read(server, name)
        if response is None:
            return None
        history = parse_history(response["data"])
        if server is self.context.source:
            if response["data"].get("metadata_cas_required"):
                self.report_omission(name, "settings that the target does not have: metadata_cas_required")
            return {"history": history}
        return {"history": history, "cas": hashlib.sha256(encode_canonical(response["data"])).hexdigest()}

    async def build_comparable_states(self, name: str, source: Body, target: Body | None) -> tuple[Body, Body | None]:
        """Return the histories, and report the versions whose data the source does not return."""
        actual = None if target is None else target["history"]
        desired = build_desired_history(source["history"], actual, _get_now_micros())
        versions = index_versions(source["history"])
        if lost_versions := [
            str(number) for number, version in index_versions(desired).items() if version != versions[number]
        ]:
            self.report_omission(
                name, f"data of deleted versions ({', '.join(lost_versions)}): undelete on the source to copy it"
            )
        return desired, actual

    async def write(self, name: str, source: Body, target: Body | None, record_intent: RecordIntent) -> None:
        """Send the history with the data that the target lacks. A large history takes several requests."""
        actual = None if target is None else target["history"]
        desired = build_desired_history(source["history"], actual, _get_now_micros())
        target_versions = index_versions(actual)
        cas = "" if target is None else target["cas"]
        versions: list[Body] = []
        data_bytes = 0
        for number, version in index_versions(desired).items():
            if version["destroyed"] or _target_has_data(target_versions.get(number), version):
                versions.append(version)
                continue
            if data_bytes > REQUEST_DATA_BYTES_MAX:
                partial_history = {**desired, "current": number - 1, "versions": desired["versions"][: len(versions)]}
                cas = await self._write_partial_history(name, partial_history, versions, cas, record_intent)
                data_bytes = 0
                versions = list(partial_history["versions"])
                target_versions = {}
            text = await self._read_version(name, number, version)
            versions.append({**version, "data": text})
            data_bytes += len(text.encode(errors="replace"))
        record_intent(desired)
        await self._send_history(name, {**desired, "versions": versions}, cas)

    async def _write_partial_history(
        self, name: str, partial_history: Body, versions: list[Body], cas: str, record_intent: RecordIntent
    ) -> str:
        """Write the first versions of a history, and return the digest for the next request."""
        record_intent(partial_history)
        await self._send_history(name, {**partial_history, "versions": versions}, cas)
        target = await self.read(self.context.target, name)
        if target is None or target["history"] != partial_history:
            raise ItemFailed("the secret changed on the target while it was copied")
        return str(target["cas"])

    async def _send_history(self, name: str, history: Body, cas: str) -> None:
        await self.context.target.write(f"sys/import/secret/{self._mount}{name}", {"history": history, "cas": cas})

    async def _read_version(self, name: str, number: int, version: Body) -> str:
        response = await self.context.source.read(f"{self._mount}data/{name}", {"version": str(number)})
        if response is None or parse_time_micros(response["metadata"]["created_time"]) != version["created"]:
            raise ItemFailed(f"version {number} changed on the source while it was copied; run the import again")
        self.context.copied_digests[self.build_report_path(name), number, version["created"]] = _digest_data(response)
        return write_json(response["data"] or {})

    async def read_values(self, server: ReadOnlyServer, name: str, source: Body) -> Any:
        """Return the digest of every readable version. For the source, use the digests cached during the copy."""
        digests = []
        now = _get_now_micros()
        cached_digests = self.context.copied_digests if server is self.context.source else {}
        for number, version in index_versions(source["history"]).items():
            if version["destroyed"] or _is_deleted(version, now):
                continue
            digest = cached_digests.get((self.build_report_path(name), number, version["created"]))
            if digest is None:
                digest = _digest_data(await server.read(f"{self._mount}data/{name}", {"version": str(number)}))
            digests.append(digest)
        return digests
