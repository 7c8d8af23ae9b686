"""Write the rendered manual to standard output, as a MessagePack map from each file's name to its gzipped content."""

import gzip
import sys

import msgspec

from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.manual.site import render_site
from strongroom_node.manual.sources import load_sources

_files = render_site(load_sources(find_manual_root()))
sys.stdout.buffer.write(msgspec.msgpack.encode({name: gzip.compress(body, 6) for name, body in _files.items()}))
