"""The error of a recovery."""


class RecoveryFailed(Exception):
    """The recovery cannot continue, and the target storage is unchanged. The message contains no stored value."""
