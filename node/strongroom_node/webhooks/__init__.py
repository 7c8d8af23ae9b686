"""Webhooks: the active node copies selected events into a durable queue, and posts them to a URL in order."""
