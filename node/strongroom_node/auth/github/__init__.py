"""The GitHub auth method: members of an organization log in with a personal access token."""

from strongroom_node.auth.github import config, login, maps
from strongroom_node.auth.github.engine import CONFIG, TEAMS, USERS, GitHubEngine
from strongroom_node.auth.github.probe import create_probe
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="github",
    summary="Authenticates members of a GitHub organization with a personal access token.",
    create=GitHubEngine,
    paths=(*config.PATHS, *maps.PATHS, *login.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    is_case_insensitive=True,
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    token_records=("config", CONFIG),
    restore=RestoreRules(data=(CONFIG.prefix,), roles={"map/teams/": TEAMS}, users={"map/users/": USERS}),
    help="Policies are mapped from the member's teams and username.",
)
