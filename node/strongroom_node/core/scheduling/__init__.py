"""Decides which request gets the event loop or a thread next, and which are rejected under overload."""
