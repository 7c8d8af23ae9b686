"""The storage prefixes of leases, relative to their namespace."""

from typing import Final

LEASE_PREFIX: Final = "lease/"
"""The leases with all their indexes, and the tasks and tombstones."""
LEASE_ID_PREFIX: Final = LEASE_PREFIX + "id/"
"""`lease/id/<lease ID>`: the lease records."""
LEASE_DUE_PREFIX: Final = LEASE_PREFIX + "due/"
"""The index by due time. `parse_due_key` parses the rest of a key."""
