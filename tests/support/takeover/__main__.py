"""Print the decrypted records that a function or an estate leaves in a real server, to learn their formats."""

import argparse
import asyncio
import runpy
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from support.takeover.estates import ESTATES, LEGACY_ESTATES
from support.takeover.servers import SOURCES, Source

from strongroom_node.recovery.scratch import ScratchDirectory
from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import Report
from strongroom_node.takeover.source import copy_source

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("file")
parser.add_argument("function")
parser.add_argument("--source", choices=SOURCES, default=SOURCES[0])
parser.add_argument("--grep", default="", help="print only records whose key or value contains this")
arguments = parser.parse_args()
function = runpy.run_path(arguments.file)[arguments.function]
with ExitStack() as stack:
    directory = Path(stack.enter_context(TemporaryDirectory()))
    source = Source(arguments.source, directory, stack)
    if (arguments.file, arguments.function) not in LEGACY_ESTATES:
        source.upgrade()
    ESTATES.get((arguments.file, arguments.function), [function])[0](source)
    mounts = source.get("sys/mounts") | source.get("sys/auth")
    source.freeze()
    store = SourceStore(stack.enter_context(closing(ScratchDirectory(directory))), Report())
    snapshot = "" if source.storage else f"{directory}/backup.snap"
    runner = stack.enter_context(asyncio.Runner())
    copy_source(store, snapshot, [f"{directory}/old.hcl"], {}, lambda number, _: source.keys[number], int, runner)
    for record in store.scan(""):
        with suppress(FormatInvalid):
            key = record.key
            for path, mount in mounts.items():
                key = key.replace(mount["uuid"], f"<{path[:-1]}>")
            if arguments.grep in (line := f"{key} {repr(decompress(record.peek()))[2:-1]}"):
                print(line)
