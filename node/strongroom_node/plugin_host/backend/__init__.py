"""The adapter that presents an external secrets engine or auth method as an `EngineType`."""
