"""The agent: automatic authentication, templates, a child process and the API proxy."""
