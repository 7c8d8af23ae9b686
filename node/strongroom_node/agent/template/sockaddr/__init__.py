"""The expressions of `sockaddr`: HashiCorp's go-sockaddr templates, which select addresses of this host."""
