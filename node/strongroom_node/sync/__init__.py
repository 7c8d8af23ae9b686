"""Secret sync: its records and queue, the names of remote secrets, and one client for each cloud.

`system/sync` has the API, and the task that processes the queue.
"""
