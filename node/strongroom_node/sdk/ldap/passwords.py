"""Set an account's password in the way that its kind of directory requires."""

from typing import Final

from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Modification, ModifyOperation

_PASSWORD_MODIFY_UNSUPPORTED_CODES: Final = frozenset({2, 13, 53})
"""Results of servers that lack the Password Modify operation, or offer it only over TLS."""


async def change_password(
    connection: Connection, schema: str, dn: str, password: str, *, is_phrase: bool = False
) -> None:
    """Set a password under the schema `openldap`, `ad` or `racf`. Raises DirectoryErrorResult.

    `is_phrase` selects RACF's password phrase.
    """
    if schema == "ad":  # MS-ADTS, section 3.1.1.3.1.5.1
        await connection.replace(dn, "unicodePwd", f'"{password}"'.encode("utf-16-le"))
    elif schema == "racf":
        values = {"racfPassPhrase" if is_phrase else "racfPassword": password, "racfAttributes": "noexpired"}
        await connection.modify(
            dn, [Modification(ModifyOperation.REPLACE, name, (value.encode(),)) for name, value in values.items()]
        )
    else:
        try:
            await connection.set_password(dn, password)  # preferred, because the server then stores a hash
        except DirectoryErrorResult as error:
            if error.code not in _PASSWORD_MODIFY_UNSUPPORTED_CODES:
                raise
            await connection.replace(dn, "userPassword", password.encode())
