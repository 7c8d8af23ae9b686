"""The API of the engine."""
