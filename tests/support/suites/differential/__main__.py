"""Compare one area in a network namespace that has only loopback, because Vault contacts clouds for some writes."""

import argparse
import sys
from contextlib import closing
from fnmatch import fnmatchcase

from support.servers.conda import find_program
from support.servers.network_namespace import enter_loopback_only
from support.servers.server import running_dev
from support.suites.differential import areas
from support.suites.differential.peer import Peer
from support.suites.differential.walk import Walk

_ENVIRONMENT = {"CHECKPOINT_DISABLE": "1", "AWS_EC2_METADATA_DISABLED": "true", "VAULT_WORKERS": "0"}


def _find_shared_operations(vault, strongroom):
    """Return Vault's schemas of the fields that both servers declare, by path and verb."""
    theirs, ours = vault.read_operations(), strongroom.read_operations()
    return {
        path: {
            verb: {name: schema for name, schema in fields.items() if name in ours[path][verb]}
            for verb, fields in verbs.items()
            if verb in ours[path]
        }
        for path, verbs in theirs.items()
        if path in ours
    }


def _compare(arguments, vault, strongroom):
    """Yield a line for each problem."""
    area, operations = areas.load_area(arguments.area), _find_shared_operations(vault, strongroom)
    yield from areas.list_coverage_problems(arguments.area, operations)
    unused, writes = set(area.EXPECTED), 0
    expected = area.EXPECTED | areas.EXPECTED_EVERYWHERE
    for case in area.CASES:
        if fnmatchcase(case.path, arguments.paths):
            walk = Walk(case, vault, strongroom, operations[case.template])
            for difference in dict.fromkeys(walk.run()):
                patterns = {pattern for pattern in expected if areas.is_match(difference.name, pattern)}
                unused -= patterns
                if arguments.all or not patterns:
                    yield f"{difference.name}: {difference.detail}"
            writes += walk.writes
    if arguments.paths == "*":
        yield from (f"{pattern}: expected, but no longer differs" for pattern in sorted(unused))
    sys.stderr.write(f"{arguments.area}: {writes} writes to each server\n")


def main():
    parser = argparse.ArgumentParser(prog="python -m support.suites.differential")
    parser.add_argument("area", choices=areas.NAMES)
    parser.add_argument("paths", nargs="?", default="*", help="a glob that selects cases")
    parser.add_argument("--all", action="store_true", help="print the expected differences too")
    arguments, program = parser.parse_args(), find_program("vault", "vault")
    enter_loopback_only("support.suites.differential")
    problems = 0
    with (
        running_dev(_ENVIRONMENT, program) as vault_server,
        running_dev(_ENVIRONMENT) as strongroom_server,
        closing(Peer(vault_server)) as vault,
        closing(Peer(strongroom_server)) as strongroom,
    ):
        for line in _compare(arguments, vault, strongroom):
            problems += 1
            sys.stdout.write(line + "\n")
            sys.stdout.flush()
    sys.exit(1 if problems else 0)


main()
