"""A database in memory, for a built-in plugin of the database engine."""

from collections.abc import Sequence

from strongroom_node.engines.database.plugins.port import ServerInfo, UserChange, UserRemoval


class FakeDatabase:
    """Has users, and ignores the text of statements. `connect` replaces a plugin's, and the object is its session."""

    server = ServerInfo()

    def __init__(self) -> None:
        self.users: dict[str, str] = {}
        """The ownership mark of each user."""

    async def connect(self, *_login: object) -> FakeDatabase:
        return self

    async def begin(self) -> bool:
        return True

    async def run(self, _change: UserChange) -> None:
        pass

    async def prepare_user(self, _change: UserChange, _mark: str) -> None:
        pass

    async def create_user(self, change: UserChange, mark: str) -> None:
        self.users[change.username] = mark

    async def has_user(self, username: str) -> bool:
        return username in self.users

    async def delete_users(self, removals: Sequence[UserRemoval]) -> None:
        for removal in removals:
            if removal.mark in {"", self.users.get(removal.change.username)}:
                self.users.pop(removal.change.username, None)

    async def list_marked_users(self, mark_prefix: str, _name_prefix: str, _limit: int, /) -> dict[str, str]:
        return {name: mark for name, mark in self.users.items() if mark.startswith(mark_prefix)}

    async def list_memberships(self, _usernames: Sequence[str]) -> set[tuple[str, str]]:
        return set()

    async def close(self) -> None:
        pass

    def abort(self) -> None:
        pass
