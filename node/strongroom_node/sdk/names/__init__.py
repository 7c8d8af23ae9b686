"""Names of roles, keys and users: their validation, their spellings in paths, and username templates."""
