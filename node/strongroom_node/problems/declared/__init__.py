"""Every type of problem. `sys/problems`, the metric `problems`, the alert rules and the manual use only this table.

Among problems of equal severity, the order of the declarations is that of the list. A code is never renamed.
"""

from typing import Final

from strongroom_node.problems.declared import backups, database, external, load, nodes, security
from strongroom_node.problems.problem import ProblemType

TYPES_BY_CODE: Final = {
    value.code: value
    for module in (nodes, database, load, security, external, backups)
    for value in vars(module).values()
    if isinstance(value, ProblemType)
}
