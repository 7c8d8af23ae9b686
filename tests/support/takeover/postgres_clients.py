"""Look at the users of a real PostgreSQL, before and after a move."""

import asyncio

import asyncpg

CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
ALTER = "ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"


def query(postgres, text, **login):
    async def run():
        connection = await asyncpg.connect(postgres.url, **login)
        try:
            return await (connection.fetch(text) if text.startswith("SELECT") else connection.execute(text))
        finally:
            await connection.close()

    return asyncio.run(run())


def can_log_in(postgres, credentials):
    try:
        return bool(query(postgres, "SELECT 1", user=credentials["username"], password=credentials["password"]))
    except asyncpg.InvalidAuthorizationSpecificationError:
        return False


def list_users(postgres):
    rows = query(postgres, "SELECT rolname, rolpassword, rolvaliduntil FROM pg_authid WHERE rolcanlogin")
    return {name: (password, valid_until) for name, password, valid_until in rows}
