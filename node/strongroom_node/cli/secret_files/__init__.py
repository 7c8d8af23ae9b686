"""The files that hold a secret: `.env`, JSON and YAML. `ui/pages/kv/formats/` reads and writes the same."""
