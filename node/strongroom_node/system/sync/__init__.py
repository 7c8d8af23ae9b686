"""`sys/sync`: the API of secret sync, and the task that delivers secrets to a destination."""

from typing import Final

from strongroom_node.sdk.tasks import TaskType
from strongroom_node.sync.store import TASK_KIND
from strongroom_node.system.sync import associations, config, destinations
from strongroom_node.system.sync.task import process_queue

PATHS: Final = (*config.PATHS, *destinations.PATHS, *associations.PATHS)
TASK: Final = TaskType(TASK_KIND, process_queue)
