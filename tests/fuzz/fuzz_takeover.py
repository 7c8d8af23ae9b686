"""Fuzz targets of the takeover's readers and decoders: corrupt input gives their own error, or the original content.

Under atheris: `PYTHONPATH=tests python tests/fuzz/fuzz_takeover.py [corpus]`. The suite uses hypothesis.
"""

import asyncio
import gzip
import io
import json
import sys
import tempfile
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from support.takeover.storage import SourceStorage, encode_protobuf, pack_snapshot

from strongroom_node.registration.agent import ConsulAgent
from strongroom_node.sdk.web import WebResponse
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields, ProtobufFields
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.keys import unseal_source
from strongroom_node.takeover.sources.snapshot import SnapshotReader
from strongroom_node.takeover.sources.storages import READERS

STORAGE = SourceStorage()
STORAGE.mount("kv/", "kv").put("a", {"b": "c"})
FILES = STORAGE.build_files()
RECORDS = sorted((key.encode(), value) for key, value in STORAGE.records.items())
SNAPSHOT = pack_snapshot(FILES)
SNAPPY = b"S\xff\x06\x00\x00sNaPpY\x00\x0a\x00\x00crc.\x07\x04ab\x05\x02"
JSON = b'{"a":"2026-01-02T03:04:05.123456789Z","b":1000000000,"c":["d"],"e":{"f":"Zw=="},"g":"30m0s","h":[{"i":1.5}]}'
PROTOBUF = encode_protobuf({1: "a", 2: {1: 5, 2: 7}, 3: [{1: "k", 2: "v"}], 4: -1})
JSON_GETTERS = "text integer number boolean data seconds time texts text_map object objects object_map"
PROTOBUF_GETTERS = "integer boolean data text texts text_map seconds message messages"


def corrupt(original: bytes, data: bytes) -> bytes:
    """Apply `data`: an operation (overwrite, insert, or replace the rest), an offset of two bytes, and new bytes."""
    operation = int.from_bytes(data[:1]) % 3
    offset = int.from_bytes(data[1:3]) % (len(original) + 1)
    end = (offset + len(data[3:]), offset, len(original))[operation]
    return original[:offset] + data[3:] + original[end:]


def read_every_field(decode, original, getters, names, data):
    with suppress(FormatInvalid):
        fields = decode(corrupt(original, data))
        for getter in getters.split():
            for name in names:
                with suppress(FormatInvalid):
                    getattr(fields, getter)(name)
        list(fields.iter_unread_fields())


def decompress_record(original, data):
    with suppress(FormatInvalid):
        decompress(corrupt(original, data))


def unseal(records):
    store = SimpleNamespace(get=lambda key: SimpleNamespace(raw_value=records[key]) if key in records else None)
    keys = unseal_source(store, None, lambda number, _threshold: "".join(STORAGE.shares[number - 1 : number]))
    assert (keys.combined_key, store.keyring.terms) == (STORAGE.unseal_key, {1: STORAGE.term_key})
    return keys


def unseal_corrupt_record(key, data):
    with suppress(TakeoverFailed):
        unseal(STORAGE.records | {key: corrupt(STORAGE.records[key], data)})


def read_snapshot(snapshot):
    with suppress(TakeoverFailed):
        reader = SnapshotReader(io.BytesIO(snapshot))
        records = list(reader.iter_records())
        reader.authenticate(unseal(STORAGE.records).seal.unwrap)
        assert (records, reader.index) == (RECORDS, 7)


def read_corrupt_header(data):
    """Corrupt the first header of the tar file, and repair its checksum so that it is parsed."""
    archive = gzip.decompress(SNAPSHOT)
    header = bytearray(corrupt(archive[:512], data).ljust(512, b"\0")[:512])
    header[148:156] = b" " * 8
    header[148:156] = b"%06o\0 " % sum(header)
    read_snapshot(gzip.compress(header + archive[512:], 1))


def read_corrupt_member(name, data):
    read_snapshot(pack_snapshot(FILES | {name: corrupt(FILES[name], data)}))


def read_corrupt_file(data):
    with tempfile.TemporaryDirectory() as directory, suppress(TakeoverFailed):
        Path(directory, "_a").write_bytes(corrupt(b'{"Value":"YWJj"}\n', data))
        assert [key for key, _ in READERS["file"]({"path": directory}, {}, None)] == [b"a"]


def read_corrupt_consul_response(corrupt_method, data):
    async def respond(_agent, method, path, *_arguments, **_options):
        body = [] if "core/" in path else ["vault/a"]
        body = json.dumps({"Results": [{"KV": {"Key": "vault/a", "Value": "YWJj"}}]} if method == "PUT" else body)
        is_corrupt = method == corrupt_method and "core/" not in path
        return WebResponse(200, {"x-consul-index": "1"}, corrupt(body.encode(), data) if is_corrupt else body.encode())

    with (
        patch.object(ConsulAgent, "send_request", respond),
        closing(asyncio.Runner()) as runner,
        suppress(TakeoverFailed),
    ):
        assert [key for key, _ in READERS["consul"]({"address": "127.0.0.1:1"}, {}, runner)] in ([b"a"], [])


TARGETS = {
    "json": partial(read_every_field, JSONFields.decode, JSON, JSON_GETTERS, "abcegh"),
    "protobuf": partial(read_every_field, ProtobufFields, PROTOBUF, PROTOBUF_GETTERS, (1, 2, 3, 4)),
    "snappy": partial(decompress_record, SNAPPY),
    "gzip": partial(decompress_record, b"G" + gzip.compress(JSON)),
    **{key: partial(unseal_corrupt_record, key) for key in SourceStorage().records},
    "snapshot": lambda data: read_snapshot(corrupt(SNAPSHOT, data)),
    "tar": lambda data: read_snapshot(gzip.compress(corrupt(gzip.decompress(SNAPSHOT), data), 1)),
    "tar-header": read_corrupt_header,
    **{name: partial(read_corrupt_member, name) for name in FILES},
    "file": read_corrupt_file,
    "consul-listing": partial(read_corrupt_consul_response, "GET"),
    "consul-transaction": partial(read_corrupt_consul_response, "PUT"),
}


def one_input(data: bytes) -> None:
    """Run the target that the first byte selects."""
    list(TARGETS.values())[int.from_bytes(data[:1]) % len(TARGETS)](data[1:])


def main() -> None:
    import atheris

    atheris.instrument_all()
    atheris.Setup(sys.argv, one_input)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
