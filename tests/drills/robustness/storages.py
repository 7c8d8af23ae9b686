"""The storages that a run can use, and what differs between them."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from drills.robustness.actions import Actions
from drills.robustness.database.actions import DatabaseActions, PostgresActions
from drills.robustness.database.faults import DatabaseFaults
from drills.robustness.database.site import MariaDBSite, PostgresSite
from drills.robustness.faults import Faults
from drills.robustness.schedule import (
    DATABASE_KINDS,
    POSTGRESQL_KINDS,
    RAFT_KINDS,
    Round,
    draw_short_database_schedule,
    draw_short_schedule,
)
from drills.robustness.site import Site


@dataclass(frozen=True)
class Storage:
    site: type[Site]
    faults: type[Faults]
    actions: type[Actions]
    kinds: Sequence[str]
    draw_short_schedule: Callable[[int, Collection[str]], list[Round]]
    programs: Sequence[str]


STORAGES = {
    "raft": Storage(Site, Faults, Actions, RAFT_KINDS, draw_short_schedule, ["haproxy"]),
    "postgresql": Storage(
        PostgresSite,
        DatabaseFaults,
        PostgresActions,
        POSTGRESQL_KINDS,
        draw_short_database_schedule,
        ["haproxy", "postgres", "pgbouncer"],
    ),
    "mariadb": Storage(
        MariaDBSite,
        DatabaseFaults,
        DatabaseActions,
        DATABASE_KINDS,
        draw_short_database_schedule,
        ["haproxy", "mariadb"],
    ),
}
