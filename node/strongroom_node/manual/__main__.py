"""Write the rendered manual to standard output: for each file, its name and gzipped content in MessagePack.

Standard input has the name of the page that a reader waits for.
"""

import gzip
import sys

import msgspec

from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.manual.site import render_site
from strongroom_node.manual.sources import load_sources
from strongroom_node.process.hardening import raise_oom_score

raise_oom_score()
_first_name = sys.stdin.buffer.read().decode(errors="replace")
for _name, _content in render_site(load_sources(find_manual_root()), _first_name):
    sys.stdout.buffer.write(msgspec.msgpack.encode((_name, gzip.compress(_content, 6))))
    sys.stdout.buffer.flush()
