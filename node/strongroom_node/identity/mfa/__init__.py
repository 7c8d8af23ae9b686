"""Login MFA: a second factor that some logins must provide before a token is issued."""
