"""`storage "mysql"`: several nodes share one MySQL or MariaDB database, and each keeps a local copy."""

from collections.abc import Mapping
from typing import Any

from strongroom_cluster.mysql.address import MySQLAddress, load_tls_context, split_server_address
from strongroom_cluster.mysql.dialect import MySQLDialect
from strongroom_cluster.mysql.schema import Tables
from strongroom_node.storages.database import open_database_storage
from strongroom_node.storages.registry import StorageType


def build_address(settings: Mapping[str, Any]) -> MySQLAddress:
    """Build the server's address and login from a `storage "mysql"` stanza."""
    host, port = split_server_address(settings.get("address") or "127.0.0.1")
    tls = load_tls_context(settings["tls_ca_file"]) if settings.get("tls_ca_file") else None
    return MySQLAddress(host, port, settings["username"], settings["password"], tls)


def _build_dialect(settings: Mapping[str, Any]) -> MySQLDialect:
    return MySQLDialect(
        build_address(settings),
        Tables(settings.get("database") or "vault", settings.get("table") or "vault"),
    )


STORAGE = StorageType(open_database_storage, _build_dialect)
