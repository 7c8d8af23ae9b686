"""Run a benchmark: `python -m benchmarks PROGRAM [options]`. README.md describes each program."""

import importlib
import sys

PROGRAMS = {
    "agent": "benchmarks.macro.agent",
    "compare": "benchmarks.macro.compare",
    "authority": "benchmarks.macro.authority",
    "broker": "benchmarks.macro.broker",
    "check": "benchmarks.macro.check",
    "client": "benchmarks.macro.client",
    "cost": "benchmarks.macro.cost",
    "databases": "benchmarks.macro.databases",
    "diff": "benchmarks.report.difference",
    "encryption": "benchmarks.macro.encryption",
    "events": "benchmarks.macro.events",
    "expiry": "benchmarks.macro.expiry",
    "failover": "benchmarks.macro.failover",
    "handback": "benchmarks.macro.handback",
    "instructions": "benchmarks.macro.instructions",
    "jobs": "benchmarks.jobs.run",
    "memory": "benchmarks.macro.memory",
    "micro": "benchmarks.micro.run",
    "inline-auth": "benchmarks.macro.inline_auth",
    "overload": "benchmarks.macro.overload",
    "plugins": "benchmarks.macro.plugins",
    "postgresql": "benchmarks.macro.postgresql",
    "problems": "benchmarks.macro.problems",
    "profile": "benchmarks.macro.profile",
    "log-archive": "benchmarks.macro.log_archive",
    "replication": "benchmarks.macro.replication",
    "replication-cost": "benchmarks.macro.replication_cost",
    "report": "benchmarks.report.run",
    "restore": "benchmarks.macro.restore",
    "round-trips": "benchmarks.macro.round_trips",
    "scale": "benchmarks.macro.scale",
    "namespaces": "benchmarks.macro.namespaces",
    "scim": "benchmarks.macro.scim",
    "sizes": "benchmarks.macro.sizes",
    "sync": "benchmarks.macro.sync",
    "usage": "benchmarks.macro.usage",
    "soak": "benchmarks.macro.soak",
    "stalls": "benchmarks.macro.stalls",
    "storages": "benchmarks.macro.storages",
    "storm": "benchmarks.macro.storm",
    "catch-up": "benchmarks.macro.catch_up",
    "takeover": "benchmarks.macro.takeover",
    "recover": "benchmarks.macro.recover",
    "replica-check": "benchmarks.macro.replica_check",
    "templates": "benchmarks.micro.templates",
    "workers": "benchmarks.macro.workers",
    "startup-check": "benchmarks.macro.startup_check",
    "verify": "benchmarks.macro.verify",
    "ui": "benchmarks.macro.ui",
}


def main() -> int:
    name = sys.argv[1] if len(sys.argv) > 1 else ""
    if name not in PROGRAMS:
        print(f"usage: python -m benchmarks {{{','.join(PROGRAMS)}}} [--help]", file=sys.stderr)
        return 2
    return int(importlib.import_module(PROGRAMS[name]).main(sys.argv[2:]))


if __name__ == "__main__":
    sys.exit(main())
