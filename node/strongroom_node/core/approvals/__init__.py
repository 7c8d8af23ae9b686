"""Control groups: requests that wait for approval, and run once when they are unwrapped.

See docs/design/access.md#control-groups.
"""
