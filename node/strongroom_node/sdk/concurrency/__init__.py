"""Background tasks, and ways to keep long work from blocking the event loop."""
