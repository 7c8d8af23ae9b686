"""Passkeys (WebAuthn): challenges, the browser's options, verification, and each entity's stored passkeys."""
