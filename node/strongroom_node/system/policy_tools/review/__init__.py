"""The access review: each entity, role and token that has access below a folder."""
