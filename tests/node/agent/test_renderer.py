"""Templates are rendered to their files, and no failure corrupts a file or affects another template."""

import errno
import os
import stat

import pytest
from support.harness.clients.agents import running_agent
from support.harness.clocks import ManualClock

from strongroom_node.agent.errors import AgentFailed

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]

EXIT_ON_FAILURE = "template_config { exit_on_retry_failure = true }"


def count_runs(app) -> str:
    return f'command = "echo run >> {app.directory}/runs"'


async def test_each_secret_change_is_rendered_through_the_watch(app):
    app.put("a", "MARKED-0")
    async with running_agent(app.configure(app.template("out/a", app.value_of("a"), 'perms = "0400"'))) as agent:
        for number in range(3):
            app.put("a", f"MARKED-{number}")
            await agent.wait_for(lambda: app.read("out/a") == f"MARKED-{number}")
    assert stat.S_IMODE((app.directory / "out/a").stat().st_mode) == 0o400


@pytest.mark.parametrize(
    ("setting", "variable", "existing_mode", "mode"),
    [
        ("", "", None, 0o600),
        (f'group = "{os.getegid()}"', "", None, 0o640),
        ("", "0644", None, 0o644),
        ('perms = "0400"', "0644", None, 0o400),
        ("", "", 0o644, 0o644),
        ("", "0644", 0o600, 0o600),
        (f'group = "{os.getegid()}"', "", 0o600, 0o640),
        (f'group = "{os.getegid()}"', "", 0o664, 0o664),
        (f'group = "{os.getegid()}"\n perms = "0600"', "", 0o640, 0o600),
    ],
)
async def test_new_file_is_private_unless_a_setting_shares_it(app, setting, variable, existing_mode, mode):
    path = app.directory / "out"
    if existing_mode:
        path.write_text("text")
        path.chmod(existing_mode)
    config = app.configure(app.template("out", "text", setting), "exit_after_auth = true")
    async with running_agent(config, STRONGROOM_TEMPLATE_PERMS=variable) as agent:
        assert await agent.task == 0
    assert (path.read_text(), stat.S_IMODE(path.stat().st_mode)) == ("text", mode)


async def test_listing_and_its_secrets_are_watched_for_changes(app):
    app.put("team/a", "1")
    contents = (
        f'{{{{ range secrets "secret/{app.name}/team" }}}}{{{{ with secret (print "secret/{app.name}/team/" .) }}}}'
        "{{ .Data.data.value }}{{ end }}{{ end }}"
    )
    async with running_agent(app.configure(app.template("out", contents))) as agent:
        await agent.wait_for(lambda: app.read("out") == "1")
        app.put("team/b", "2")
        await agent.wait_for(lambda: app.read("out") == "12")


async def test_command_shared_by_two_templates_runs_once_and_not_again_after_a_restart(app):
    app.put("a", "MARKED")
    templates = [app.template(name, app.value_of("a"), count_runs(app)) for name in ("one", "two")]
    config = app.configure(*templates, "exit_after_auth = true")
    inodes = []
    for _ in range(2):
        async with running_agent(config) as agent:
            assert await agent.task == 0
        assert (app.read("one"), app.read("two"), app.read("runs")) == ("MARKED", "MARKED", "run\n")
        inodes.append((app.directory / "one").stat().st_ino)
    assert inodes[0] == inodes[1]


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ('command = "exit 3"', "exit status 3"),
        ('command = "/no/such/program"', "No such file"),
        ('exec {\n command = ["sleep", "600"]\n timeout = "10ms"\n}', "timed out after 0.01s"),
    ],
)
async def test_file_stays_rendered_if_its_command_fails_and_the_next_change_reruns_the_command(
    app, log, command, reason
):
    app.put("a", "MARKED-1")
    async with running_agent(app.configure(app.template("out", app.value_of("a"), command))) as agent:
        await agent.wait_for(lambda: agent.metric("command.failure") == 1)
        assert app.read("out") == "MARKED-1"
        app.put("a", "MARKED-2")
        await agent.wait_for(lambda: agent.metric("command.failure") == 2)
    assert reason in log.getvalue()


async def test_a_command_gets_the_filtered_environment(app):
    command = f"""exec {{
      command = "echo $KEPT,$DROPPED,$ADDED > {app.directory}/env"
      env {{
        denylist = ["DROP*"]
        custom   = ["ADDED=a=b"]
      }}
    }}"""
    config = app.configure(app.template("out", "text", command), "exit_after_auth = true")
    async with running_agent(config, KEPT="1", DROPPED="1") as agent:
        assert await agent.task == 0
    assert app.read("env") == "1,,a=b\n"


async def test_wait_setting_delays_rendering_a_change(app):
    app.put("a", "1")
    clock = ManualClock()
    config = app.configure(
        app.template("slow", app.value_of("a"), 'wait = "1h"'), app.template("fast", app.value_of("a"))
    )
    async with running_agent(config, clock) as agent:
        await agent.wait_for(lambda: app.read("fast") == "1", step=0.05)
        assert app.read("slow") is None
        await agent.wait_for(lambda: app.read("slow") == "1", step=600)


async def test_rendered_file_is_unchanged_until_its_deleted_secret_is_recreated(app, log):
    app.put("a", "MARKED-1")
    clock = ManualClock()
    async with running_agent(app.configure(app.template("out", app.value_of("a"))), clock) as agent:
        await agent.wait_for(lambda: app.read("out") == "MARKED-1", step=0.05)
        app.delete("a")
        await agent.wait_for(lambda: agent.metric("template.stale") == 1)
        await clock.skip(0.25)
        await clock.skip(0.5)
        assert app.read("out") == "MARKED-1"
        app.put("a", "MARKED-2")
        await agent.wait_for(lambda: agent.metric("template.stale") == 0)  # while the clock stands still
        await agent.wait_for(lambda: app.read("out") == "MARKED-2", step=0.05)
    assert log.getvalue().count("cannot fetch a secret") == 1


async def test_denied_read_leaves_the_rendered_file_unchanged_and_causes_no_new_login(app):
    app.put("a", "MARKED-1")
    async with running_agent(app.configure(app.template("out", app.value_of("a")))) as agent:
        await agent.wait_for(lambda: app.read("out") == "MARKED-1")
        app.set_policy('["deny"]')
        app.put("a", "MARKED-2")
        await agent.wait_for(lambda: agent.metric("template.stale") == 1)
        assert app.read("out") == "MARKED-1"
        app.set_policy('["read"]')
        await agent.wait_for(lambda: app.read("out") == "MARKED-2")
        assert agent.metric("auth.success") == 1


async def test_a_failing_template_writes_nothing_and_does_not_affect_another(app, log):
    app.put("a", "MARKED")
    failing = (
        f'MARKED text {{{{ with secret "secret/{app.name}/a" }}}}'
        f'{{{{ .Data.data.value | writeToFile "{app.directory}/extra" "" "" "0600" }}}}'
        "{{ .Data.data.value.missing }}{{ end }}"
    )
    config = app.configure(app.template("bad", failing), app.template("good", app.value_of("a")))
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: app.read("good") == "MARKED" and agent.metric("template.stale") == 1)
    assert (app.read("bad"), app.read("extra")) == (None, None)
    assert f"{config}:" in log.getvalue()


async def test_dependency_discovery_fails_after_sixteen_evaluations(app):
    (app.directory / "in").write_text("1")
    contents = "".join(f'{{{{ with file "{app.directory}/{"./" * depth}in" }}}}' for depth in range(17))
    contents += "{{ end }}" * 17
    async with running_agent(app.configure(app.template("out", contents), EXIT_ON_FAILURE)) as agent:
        with pytest.raises(AgentFailed, match="after 16 evaluations"):
            await agent.task


async def test_write_to_file_with_append_adds_to_the_existing_content(app):
    writes = "".join(
        f'{{{{ "{text}" | writeToFile "{app.directory}/{path}" "" "" "0600" {flags} }}}}'
        for text, path, flags in (("a", "d/x", ""), ("b", "d/x", '"append"'), ("c", "y", '"append"'))
    )
    (app.directory / "y").write_text("old")
    for _ in range(2):
        async with running_agent(app.configure(app.template("out", writes), "exit_after_auth = true")) as agent:
            assert await agent.task == 0
        assert (app.read("d/x"), app.read("y")) == ("ab", "oldc")


async def test_recreating_a_deleted_destination_does_not_repeat_an_append_by_the_write_to_file_function(app):
    templates = [
        app.template(name, f'{{{{ "{name}" | writeToFile "{app.directory}/all" "" "" "0600" "append" }}}}text')
        for name in "ab"
    ]
    async with running_agent(app.configure(*templates), ManualClock()) as agent:
        await agent.wait_for(lambda: app.read("b") == "text", step=0.1)
        (app.directory / "b").unlink()
        await agent.wait_for(lambda: app.read("b") == "text", step=100)
    assert app.read("all") == "ab"


async def test_appending_does_not_copy_the_target_of_a_symbolic_link(app):
    (app.directory / "link").symlink_to(app.directory / "secret-id")
    template = app.template("out", f'{{{{ "a" | writeToFile "{app.directory}/link" "" "" "0644" "append" }}}}')
    config = app.configure(template, EXIT_ON_FAILURE, "exit_after_auth = true", vault="retry { num_retries = -1 }")
    async with running_agent(config) as agent:
        with pytest.raises(AgentFailed, match="a symbolic link"):
            await agent.task


async def test_mode_zero_does_not_create_a_readable_file(app):
    template = app.template("out", f'{{{{ "a" | writeToFile "{app.directory}/extra" "" "" "0000" }}}}')
    async with running_agent(app.configure(template, "exit_after_auth = true")) as agent:
        assert await agent.task == 0
    assert stat.S_IMODE((app.directory / "extra").stat().st_mode) == 0


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")
async def test_only_a_template_destination_keeps_the_owner_of_the_existing_file(app):
    paths = [app.directory / name for name in ("out", "extra", "token")]
    for path in paths:
        path.touch()
        os.chown(path, 1234, -1)
    template = app.template("out", f'{{{{ "a" | writeToFile "{app.directory}/extra" "" "" "0600" }}}}text')
    async with running_agent(app.configure(template, "exit_after_auth = true")) as agent:
        assert await agent.task == 0
    assert [path.stat().st_uid for path in paths] == [1234, 0, 0]


async def test_write_to_a_full_disk_leaves_the_old_file_unchanged_and_is_retried(app, monkeypatch, log):
    app.put("a", "MARKED-1")
    config = app.configure(app.template("full/out", app.value_of("a")), app.template("other", app.value_of("a")))
    sync = os.fsync

    def fail_in_full_directory(descriptor):
        if "/full/" in os.readlink(f"/proc/self/fd/{descriptor}"):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        sync(descriptor)

    async with running_agent(config) as agent:
        await agent.wait_for(lambda: app.read("full/out") == "MARKED-1")
        with monkeypatch.context() as patch:
            patch.setattr(os, "fsync", fail_in_full_directory)
            app.put("a", "MARKED-2")
            await agent.wait_for(lambda: app.read("other") == "MARKED-2" and agent.metric("template.stale") == 1)
            await agent.wait_for(lambda: os.listdir(app.directory / "full") == ["out"])
            assert app.read("full/out") == "MARKED-1"
        await agent.wait_for(lambda: app.read("full/out") == "MARKED-2" and agent.metric("template.stale") == 0)
    assert "No space left on device" in log.getvalue()


async def test_rendering_is_retried_until_the_directory_exists_and_a_deleted_file_is_restored(app):
    config = app.configure(app.template("later/out", "text", "create_dest_dirs = false"))
    async with running_agent(config, ManualClock()) as agent:
        await agent.wait_for(lambda: agent.metric("template.stale") == 1, step=0.1)
        (app.directory / "later").mkdir()
        await agent.wait_for(lambda: app.read("later/out") == "text", step=1)
        (app.directory / "later/out").unlink()
        await agent.wait_for(lambda: app.read("later/out") == "text", step=100)


async def test_exit_on_retry_failure_stops_the_agent_if_a_secret_is_missing(app):
    config = app.configure(
        app.template("out", app.value_of("none")), EXIT_ON_FAILURE, vault="retry { num_retries = 1 }"
    )
    async with running_agent(config) as agent:
        with pytest.raises(AgentFailed, match=r"failed 2 times: .*status 404"):
            await agent.task


async def test_a_reload_applies_templates_and_ignores_an_invalid_configuration(app, log):
    source = app.directory / "a.tpl"
    source.write_text("one")
    template = f'template {{\n source = "{source}"\n destination = "{app.directory}/out"\n}}'
    async with running_agent(app.configure(template)) as agent:
        await agent.wait_for(lambda: app.read("out") == "one")
        source.write_text("\n{{ end }}")
        assert agent.agent.reload() is None
        assert f"{source}:2" in log.getvalue()
        source.write_text("two")
        app.configure(template, app.template("added", "three"), 'pid_file = "pid"')
        agent.agent.reload()
        await agent.wait_for(lambda: (app.read("out"), app.read("added")) == ("two", "three"))
    assert "some changes need a restart: settings=pid_file\n" in log.getvalue()


@pytest.mark.parametrize("setting", ["", EXIT_ON_FAILURE])
async def test_file_stays_while_a_printed_key_is_missing(app, log, setting):
    app.put("a", "MARKED-0")
    config = app.configure(app.template("out", app.value_of("a"), count_runs(app)), setting)
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: app.read("runs"))
        app.write(f"secret/data/{app.name}/a", data={"other": "MARKED"})
        await agent.wait_for(lambda: agent.metric("template.failure"))
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: agent.metric("template.failure"))
        assert (app.read("out"), app.read("runs")) == ("MARKED-0", "run\n")
        app.put("a", "MARKED-1")
        await agent.wait_for(lambda: app.read("out") == "MARKED-1")
    assert "map has no entry for key" in log.getvalue()


@pytest.mark.parametrize(
    ("setting", "template_setting", "contents"),
    [
        (EXIT_ON_FAILURE, "", None),
        (EXIT_ON_FAILURE, "error_on_missing_key = true", "old"),
        ("exit_after_auth = true", "", None),
        ("exit_after_auth = true", "error_fatal = false", "old"),
    ],
)
async def test_missing_key_stops_an_agent_that_cannot_go_on_without_it(app, setting, template_setting, contents):
    app.write(f"secret/data/{app.name}/a", data={"other": "MARKED"})
    if contents:
        (app.directory / "out").write_text(contents)
    async with running_agent(app.configure(app.template("out", app.value_of("a"), template_setting), setting)) as agent:
        with pytest.raises(AgentFailed, match='map has no entry for key "value"'):
            await agent.wait_for(lambda: False)
    assert app.read("out") == contents


async def test_range_prints_a_null_field_of_a_response_unless_a_user_has_stored_it(app):
    app.write(f"sys/mounts/{app.name}/kv", type="kv")
    app.write(f"{app.name}/kv/a", password=None)
    contents = '{{ range $k, $v := (secret "PATH").Data }}{{ $k }}: {{ $v }};{{ end }}'
    paths = {"kv": f"{app.name}/kv/a", "lookup": "auth/token/lookup-self"}
    templates = [app.template(name, contents.replace("PATH", path)) for name, path in paths.items()]
    (app.directory / "root").write_text(app.root_token)  # its expire_time is null
    login = f'auto_auth {{ method "token_file" {{ config = {{ token_file_path = "{app.directory}/root" }} }} }}'
    async with running_agent(app.configure(login, *templates)) as agent:
        await agent.wait_for(lambda: app.read("lookup") and (app.read("kv") or agent.metric("template.failure")))
    assert (app.read("kv"), "expire_time: <no value>;" in app.read("lookup")) == (None, True)


async def test_missing_key_is_printed_if_error_on_missing_key_is_false(app):
    app.put("a", "MARKED")
    contents = app.value_of("a").replace(".value", ".typo")
    async with running_agent(app.configure(app.template("out", contents, "error_on_missing_key = false"))) as agent:
        await agent.wait_for(lambda: app.read("out") == "<no value>")


async def test_template_and_its_command_see_the_address_of_the_vault_block(app):
    command = f'command = "echo $VAULT_ADDR $VAULT_SKIP_VERIFY > {app.directory}/seen"'
    config = app.configure(app.template("out", '{{ env "VAULT_ADDR" }}', command), "exit_after_auth = true")
    async with running_agent(config) as agent:
        assert await agent.task == 0
    assert (app.read("out"), app.read("seen")) == (app.address, f"{app.address}\n")
