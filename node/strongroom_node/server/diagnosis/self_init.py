"""Check the `initialize` stanzas: read the environment variables and files they refer to, but send no request."""

from collections.abc import Mapping

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus, failure, warning
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.server.self_init.polling import AUTO_JOIN_UNSUPPORTED_REASON, check_stanzas
from strongroom_node.storages.raft_settings import build_join_targets


def check_initialize(config: ServerConfig, environ: Mapping[str, str]) -> Finding:
    """Check that an uninitialized node could run the stanzas."""
    try:
        check_stanzas(config, ValueEvaluator(environ))
    except ConfigInvalid as error:
        return failure("initialize", str(error), "Correct it, or remove the stanzas if the cluster is initialized.")
    targets = build_join_targets(config.storage.raft if config.storage is not None else None)
    if any(target.discovery for target in targets):
        return warning(
            "initialize", f"this node can join a cluster but not initialize one: {AUTO_JOIN_UNSUPPORTED_REASON}"
        )
    return Finding("initialize", FindingStatus.SUCCESS, "all referenced environment variables and files exist")
