"""A node with a passkey method. Ann has enrolled a passkey, and Bob has not."""

from support.samples.passkeys import ann, bob, node, party

__all__ = ["ann", "bob", "node", "party"]
