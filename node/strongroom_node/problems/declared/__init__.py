"""Every type of problem. `sys/problems`, the metric `problems`, the alert rules and the manual use only this table.

Among problems of equal severity, the order of the declarations is that of the list. A code is never renamed.
A failing seal comes first, because the remedies of other problems include a restart. Load is often only a symptom.
"""

from typing import Final

from strongroom_node.problems.declared import backups, database, external, load, nodes, security
from strongroom_node.problems.problem import ProblemType

TYPES_BY_CODE: Final = {security.SEAL_UNREACHABLE.code: security.SEAL_UNREACHABLE} | {
    value.code: value
    for module in (nodes, database, security, external, backups, load)
    for value in vars(module).values()
    if isinstance(value, ProblemType)
}
