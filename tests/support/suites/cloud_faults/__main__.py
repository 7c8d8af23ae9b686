"""Print each injected error that Vault survives and Strongroom does not, and exit with 1 if there is any.

cd tests && ../.venv/bin/python -m support.suites.cloud_faults azure --all
"""

import argparse
import sys
import time
from contextlib import ExitStack, closing, contextmanager
from fnmatch import fnmatchcase
from types import SimpleNamespace

from support.fakes.cloud import CloudProxy
from support.servers.conda import find_program
from support.servers.network_namespace import enter_loopback_only
from support.servers.server import BINARY, running_dev
from support.suites.cloud_faults.scenarios import EXPECTED, SCENARIOS, RequestFailed
from support.suites.differential.peer import Peer

_ENVIRONMENT = {"CHECKPOINT_DISABLE": "1", "VAULT_WORKERS": "0"}


@contextmanager
def _running_scenario(kind, program):
    """Yield a scenario with its own fake cloud and server."""
    scenario = kind(SimpleNamespace(time=time.time))
    with (
        CloudProxy(*scenario.clouds) as proxy,
        running_dev(_ENVIRONMENT | proxy.environment, program) as server,
        closing(Peer(server)) as scenario.peer,
    ):
        scenario.configure()
        yield scenario


def _try_operation(scenario, call, error):
    """Return why an operation failed with one injected error, or "". Return None if it does not make the call."""
    operation = getattr(scenario, call.operation)()
    next(operation)
    faults = [cloud.inject(call.pattern, **error) for cloud in scenario.clouds]
    try:
        next(operation, None)
    except RequestFailed as failure:
        return str(failure)
    finally:
        for cloud in scenario.clouds:
            cloud.faults.clear()
    return "" if any(fault.hits for fault in faults) else None


def _compare(vault, strongroom, arguments):
    """Yield a line for each problem."""
    for operation in dict.fromkeys(call.operation for call in vault.calls):
        for scenario in (vault, strongroom):
            list(getattr(scenario, operation)())  # without an error, it must succeed
    for call in vault.calls:
        for error_name, error in (vault.list_errors() | call.errors).items():
            name = f"{call.operation}/{call.name}/{error_name}"
            if not fnmatchcase(name, arguments.trials):
                continue
            theirs = _try_operation(vault, call, error)
            ours = _try_operation(strongroom, call, error) if theirs == "" else None
            if theirs is None:
                yield f"{name}: Vault does not make this call"
            elif ours:
                if name not in EXPECTED:
                    yield f"{name}: only Vault survives: {ours}"
                strongroom.configure()  # new mounts, which do not count as unreachable
            elif arguments.all:
                outcome = f"Vault fails: {theirs}" if theirs else "only Vault calls" if ours is None else "both survive"
                sys.stderr.write(f"{name}: {outcome}\n")


def main():
    parser = argparse.ArgumentParser(prog="python -m support.suites.cloud_faults")
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("trials", nargs="?", default="*", help="a glob of operation/call/error")
    parser.add_argument("--all", action="store_true", help="print the outcome of every trial")
    arguments, vault_program = parser.parse_args(), find_program("vault", "vault")
    enter_loopback_only("support.suites.cloud_faults")
    problems = 0
    with ExitStack() as stack:
        kind = SCENARIOS[arguments.scenario]
        vault, strongroom = (stack.enter_context(_running_scenario(kind, each)) for each in (vault_program, BINARY))
        for line in _compare(vault, strongroom, arguments):
            problems += 1
            sys.stdout.write(line + "\n")
            sys.stdout.flush()
    sys.exit(1 if problems else 0)


main()
