"""What an auth method reports to a test login. It is not part of the plugin API."""
