"""Local stores that implement `strongroom_storage.backend.Backend`."""
