"""An LDAP client (RFC 4511) for the auth method and for engines that manage directory accounts."""
