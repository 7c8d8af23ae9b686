"""Entries of `sys/ha-status`."""

from datetime import UTC, datetime


def describe_node(node_id: str, echo_time: float | None = 1000.0, **changes: object) -> dict[str, object]:
    """Describe a healthy standby."""
    return {
        "node_id": node_id,
        "hostname": f"host-{node_id}",
        "api_address": f"https://{node_id}.example.com:8200",
        "cluster_address": f"https://{node_id}.internal.example.com:8201",
        "version": "new",
        "instance_id": "first",
        "active_node": False,
        "safe_to_stop": True,
        "disk_status": "ok",
        "conditions": [],
        "lag_seconds": 0,
        "last_echo": None if echo_time is None else datetime.fromtimestamp(echo_time, UTC).isoformat(),
        **changes,
    }
