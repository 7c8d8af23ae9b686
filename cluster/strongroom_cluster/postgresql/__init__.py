"""The PostgreSQL dialect of the database storage."""
