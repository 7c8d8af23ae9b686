"""The steps of a history. To add one, write a function with `@operation`: it calls the API, then updates the model.

A new kind of item also needs a probe in `world.py`. Unless `Restore` has a rule for it, a restore must not touch it.
"""

from support.suites.credentials.operations import access, engines, logins, mounts, snapshots, tokens, trash, upkeep  # noqa: F401 -- they register their operations
