"""Events: their log in the store, their filters and formats, and this node's subscriptions."""
