"""Object stores for backups: a directory, S3, Azure Blob Storage or Google Cloud Storage."""
