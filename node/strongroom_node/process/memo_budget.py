"""The memory budget that all memoized functions share."""

import threading
from typing import Final

from strongroom_storage.cache_budget import CacheBudget

RESULTS_BYTES_MAX: Final = 80 << 20
"""The limit on a node with enough memory. A tenant's quarter holds the result for a 1 MiB record."""

budget: Final = CacheBudget(RESULTS_BYTES_MAX)
lock: Final = threading.Lock()
"""Protects `budget`, because pool threads call memoized functions too."""
