"""`persist`: a second process continues with the token and leases of the first."""

import stat

import pytest
from support.servers.proxies import AUTO_TOKEN, is_hit, mount_leases, running_proxy

from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.proxy.persistence import FILE_NAME

pytestmark = pytest.mark.integration


@pytest.fixture
def run_once(app, rabbit):
    """Run an agent, and return its token, its rendered password, and a client's lease and login."""
    path = mount_leases(app, rabbit)
    template = app.template("out", f'{{{{ with secret "{path}" }}}}{{{{ .Data.password }}}}{{{{ end }}}}')
    (app.directory / "jwt").write_text("account")

    async def run_once(more=""):
        settings = f'path = "{app.directory}"\n service_account_token_file = "{app.directory}/jwt"\n {more}'
        for name in ("token", "out"):
            (app.directory / name).unlink(missing_ok=True)
        async with running_proxy(
            app, template, AUTO_TOKEN, f'cache {{ persist "kubernetes" {{\n {settings}\n}} }}'
        ) as proxy:
            await proxy.running.wait_for(lambda: app.read("token") and app.read("out"))
            lease, login = await proxy.get(path), await proxy.log_in(app)
            assert is_hit(await proxy.get(path))
            return app.read("token"), app.read("out"), lease.body, login.body

    return run_once


def compare(first, second):
    return [one == other for one, other in zip(first, second, strict=True)]


async def test_second_process_restores_the_persistent_cache_and_deletes_its_file(app, run_once):
    file = app.directory / FILE_NAME
    first = await run_once()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not [secret for secret in first[:2] if secret.encode() in file.read_bytes()]
    assert await run_once("keep_after_import = true") == first
    assert await run_once() == first
    assert not file.exists()


async def test_revoked_token_and_its_leases_are_not_served_from_the_persistent_cache_after_a_restart(app, run_once):
    first = await run_once()
    app.write("auth/token/revoke", token=first[0])
    assert compare(first, await run_once())[:3] == [False] * 3


async def test_a_revoked_lease_is_not_rendered(app, run_once):
    first = await run_once()
    app.write(f"sys/leases/revoke-prefix/{app.name}", sync=True)
    assert compare(first, await run_once())[:2] == [True, False]


@pytest.mark.parametrize(("name", "contents"), [("jwt", "other account"), (FILE_NAME, "strongroom cache 1\nshort")])
async def test_corrupt_or_undecryptable_cache_file_is_reported_and_not_restored(app, run_once, log, name, contents):
    first = await run_once()
    (app.directory / name).write_text(contents)
    with pytest.raises(AgentFailed, match="corrupt, or was written with a different service account token"):
        await run_once("exit_on_err = true")
    assert compare(first, await run_once()) == [False] * 4
    assert "cannot restore the persistent cache" in log.getvalue()
