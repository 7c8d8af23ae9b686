"""The MySQL and MariaDB dialect of the database storage."""
