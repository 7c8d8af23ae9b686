"""`storage "postgresql"`: several nodes share one database, and each keeps a local copy."""

from collections.abc import Mapping
from typing import Any

from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.dialect import PostgresqlDialect
from strongroom_node.storages.database import open_database_storage
from strongroom_node.storages.registry import StorageType


def _build_dialect(settings: Mapping[str, Any]) -> PostgresqlDialect:
    return PostgresqlDialect(
        parse_connection_url(settings.get("connection_url", "")),
        settings.get("table") or "strongroom",
        may_create_tables=not settings.get("skip_create_table", False),
    )


STORAGE = StorageType(open_database_storage, _build_dialect)
