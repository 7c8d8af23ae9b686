"""Rate limit quotas."""
