"""Check the `initialize` stanzas: read their variables and files and check their parameters, but send no request."""

from collections.abc import Iterator, Mapping
from typing import Final

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.field_warnings import list_unrecognized_fields
from strongroom_node.sdk.request import Operation
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus, failure, warning
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.server.self_init.mount_plan import MountPlan
from strongroom_node.server.self_init.parameters import find_parameter_problems
from strongroom_node.server.self_init.polling import check_stanzas, explain_join_only
from strongroom_node.storages.raft_settings import build_join_targets

_REPAIR: Final = "Correct it, or remove the stanzas if the cluster is initialized."


def check_initialize(config: ServerConfig, environ: Mapping[str, str]) -> list[Finding]:
    """Check that an uninitialized node could run the stanzas."""
    evaluator = ValueEvaluator(environ)
    findings = []
    try:
        check_stanzas(config, evaluator)
    except ConfigInvalid as error:
        findings.append(failure("initialize", str(error), _REPAIR))
    findings += _check_parameters(config, evaluator)
    targets = build_join_targets(config.storage.raft if config.storage is not None else None)
    if reason := explain_join_only(targets):
        text = f"this node can join a cluster but not initialize one: {reason}"
        findings.append(warning("initialize", text))
    text = "all referenced environment variables and files exist, and no parameter of a built-in path is unknown"
    return findings or [Finding("initialize", FindingStatus.SUCCESS, text)]


def _check_parameters(config: ServerConfig, evaluator: ValueEvaluator) -> Iterator[Finding]:
    mount_plan = MountPlan()
    for request in config.initialize:
        fields = evaluator.predict_fields(request)
        if fields is None or (declaration := mount_plan.add_request(fields)) is None:
            continue
        names = list_unrecognized_fields(fields.get("data") or (), declaration, Operation(fields["operation"]))
        for problem in find_parameter_problems(request, fields, declaration, names):
            yield (
                failure("initialize", problem.text, _REPAIR)
                if problem.is_fatal
                else warning("initialize", problem.text)
            )
