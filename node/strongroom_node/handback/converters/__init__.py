"""The converters of a handback, which write our records in the formats of Vault 1.14."""
