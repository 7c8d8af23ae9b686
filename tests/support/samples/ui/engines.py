"""The web UI's sample data for engines that need an external system. Every address is the server's own."""

from support.harness.clients.browser import API


def create_database(api: API) -> None:
    """Add a connection and a role. Nothing connects until credentials are requested."""
    server = api.address.removeprefix("http://")
    api.write("sys/mounts/database", type="database", description="Users of the shop's database")
    api.write(
        "database/config/shop",
        plugin_name="postgresql-database-plugin",
        connection_url="postgresql://{{username}}:{{password}}@" + f"{server}/shop",
        username="strongroom",
        password="unused",
        allowed_roles="reporting",
        verify_connection=False,
    )
    statement = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' IN ROLE reporting"""
    api.write(
        "database/roles/reporting", db_name="shop", creation_statements=statement, default_ttl="4h", max_ttl="72h"
    )


def create_external_key(api: API) -> None:
    """Register a key of the mount `transit`, and grant it to the mount `pki`."""
    config = "sys/external-keys/configs/hsm"
    api.write("transit/keys/signing", type="ecdsa-p256")
    api.write(config, plugin="transit", address=api.address, token=api.token)
    api.write(f"{config}/keys/issuing-ca", name="signing", version=1)
    api.write(f"{config}/keys/issuing-ca/grants/pki")
