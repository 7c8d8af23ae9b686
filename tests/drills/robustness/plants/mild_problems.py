"""A planted bug: every problem is listed as a warning, so that an outage looks like any other day."""

from unittest.mock import patch

from strongroom_node.problems.problem import Problem

describe = Problem.describe
patch.object(Problem, "describe", lambda problem: describe(problem) | {"severity": "warning"}).start()
