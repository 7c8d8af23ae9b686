"""`.env` files, and `kv import`, `export`, `diff`, `edit` and `share`, in a namespace of a real server."""

import io
import json
import os
import shlex
import shutil
import signal
import subprocess
import uuid
from pathlib import Path
from urllib.parse import parse_qs

import pytest
from support.servers.server import BINARY, running_dev

from strongroom_node.cli.commands import kv_share
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

pytestmark = pytest.mark.integration
both_versions = pytest.mark.parametrize("mount", ["v1", "v2"])


class Terminal(io.BytesIO):
    """Standard input that calls `on_prompt` before each reply."""

    def __init__(self, replies, on_prompt=lambda: None):
        super().__init__(replies)
        self.on_prompt = on_prompt

    def isatty(self):
        return True

    def readline(self):
        self.on_prompt()
        return super().readline()


class User:
    def __init__(self, server, home):
        self.home = home
        self.scratch = home / "scratch"
        self.scratch.mkdir()
        self.environment = {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token, "HOME": str(home)}
        self.environment |= {"TMPDIR": str(self.scratch), "PATH": "/usr/bin:/bin", "VAULT_MAX_RETRIES": "0"}

    def run(self, line, code=0, stdin=None, **environment):
        """Run a command, check its exit code, and return its output followed by its errors."""
        out, err = io.StringIO(), io.StringIO()
        actual_code = run(shlex.split(line), self.environment | environment, Streams(stdin or io.BytesIO(), out, err))
        assert actual_code == code, out.getvalue() + err.getvalue()
        return out.getvalue() + err.getvalue()

    def put(self, path, data):
        self.run(f"kv put {shlex.quote(path)} -", stdin=io.BytesIO(json.dumps(data).encode()))

    def get(self, path):
        return json.loads(self.run(f"kv get -field=data -format=json {shlex.quote(path)}"))

    def write_file(self, name, text):
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())
        return path

    def create_editor(self, *scripts):
        """Return an editor that runs the next script each time, and leaves a backup beside the file."""
        cases = "".join(f"{index}) {script};;\n" for index, script in enumerate(scripts, 1))
        script = f'cp "$1" "$1~"; echo >> "$0.runs"; case $(($(wc -l < "$0.runs"))) in\n{cases}*) exit 9;; esac\n'
        return f"sh {self.write_file('editor', script)}"

    def create_token(self, policy):
        self.run("policy write limited -", stdin=io.BytesIO(policy.encode()))
        return self.run("token create -policy=limited -field=token")


@pytest.fixture(scope="module")
def server():
    with running_dev() as running:
        yield running


@pytest.fixture
def user(server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    user = User(server, tmp_path)
    namespace = uuid.uuid4().hex
    user.run(f"namespace create {namespace}")
    user.environment["VAULT_NAMESPACE"] = namespace
    for version in (1, 2):
        user.run(f"secrets enable -path=v{version} -version={version} kv")
    return user


@both_versions
def test_put_reads_dotenv_and_get_writes_it(user, mount):
    user.write_file("app.env", "\ufeffexport A=1 # note\r\nB='x\r\n$(y)'\r\n")
    user.run(f"kv put {mount}/app @app.env C=3")
    assert user.run(f"kv get -format=env {mount}/app") == "A=1\nB='x\n$(y)'\nC=3\n"
    assert user.run(f"kv get -format=env -field=B {mount}/app") == "x\n$(y)"
    user.put(f"{mount}/app", {"A": "1", "a-b": "s3cret"})
    assert user.run(f"kv get -format=env {mount}/app", 1).startswith('The key "a-b" is not a valid name')
    assert "No value found" in user.run(f"kv get -format=env {mount}/missing", 2)


def test_put_stores_json_as_it_is_and_rejects_a_bare_value(user):
    manifest = {"apiVersion": "v1", "kind": "Secret", "data": {"a": "eA=="}}
    user.write_file("manifest.env", json.dumps(manifest))
    assert "kv import" in user.run("kv put v2/app @manifest.env")
    assert user.run("kv get -field=kind v2/app") == "Secret"
    for text in ("s3cret==\n", "s3cret\n"):
        user.write_file("password", text)
        output = user.run("kv put v2/app @password", 1)
        assert "KEY=@FILE" in output
        assert "s3cret" not in output
    user.write_file("app.env", "A=1")
    user.run("write v1/app @app.env", 1)


@pytest.mark.parametrize(("mount", "file_format"), [("v1", "yaml"), ("v2", "json"), ("v2", "env")])
def test_exported_folder_is_private_and_imports_unchanged(user, mount, file_format):
    for name in ("db", "db/a b", f"db.{file_format}/c", ".git/config", "..\\x", "C:%2F"):
        user.put(f"{mount}/shop/{name}", {"A": f"s3cret\n{name}", "N": "1"})
    user.put(f"{mount}/shop/deleted", {"A": "1"})
    user.run(f"kv delete {mount}/shop/deleted")
    assert "s3cret" not in user.run(f"kv export -format={file_format} {mount}/shop/ out", 2)
    assert not Path("out").exists()
    user.write_file(f"out/db.{file_format}", "old").chmod(0o644)
    assert f"Overwrite out/db.{file_format}" in user.run(f"kv export -yes -format={file_format} {mount}/shop/ out")
    assert [path.stat().st_mode & 0o777 for path in Path("out").rglob("*") if path.is_file()] == [0o600] * 6
    assert "s3cret" not in user.run("kv import v2/copy/ out", 2)
    user.run("kv list v2/copy/", 2)
    user.run("kv import -yes v2/copy/ out")
    assert user.run(f"kv diff {mount}/shop v2/copy") == "No differences.\n"
    assert "Wrote 0 secrets; 6 unchanged" in user.run("kv import v2/copy/ out")


def test_export_writes_nothing_if_a_secret_is_denied_or_has_no_safe_file(user):
    for name in ("a", "A", "link/b", "x" * 250):
        user.put(f"v2/shop/{name}", {"A": "1"})
    user.put("v2/shop/value", {"A": "\r"})
    Path("out").mkdir()
    Path("out/link").symlink_to(user.scratch)
    output = user.run("kv export -yes -format=env v2/shop/ out", 1)
    for problem in ("same file", "symbolic link", "longer than", "carriage return"):
        assert problem in output
    token = user.create_token(
        'path "v2/*" {capabilities=["read","list"]}\npath "v2/data/shop/a" {capabilities=["deny"]}'
    )
    assert "permission denied" in user.run("kv export -yes v2/shop/ out", 2, VAULT_TOKEN=token)
    assert ([path.name for path in Path("out").iterdir()], list(user.scratch.iterdir())) == (["link"], [])


@both_versions
def test_import_keeps_other_keys_and_types_unless_told_to_replace(user, mount):
    user.put(f"{mount}/app", {"KEPT": "1", "PORT": 80, "A": "1"})
    user.write_file(".env", "PORT=80\nA=2\nB=3\n")
    assert "app: added B; changed A\n" in user.run(f"kv import -yes {mount}/app .env")
    assert user.get(f"{mount}/app") == {"KEPT": "1", "PORT": 80, "A": "2", "B": "3"}
    result = json.loads(user.run(f"kv import -yes -replace -format=json {mount}/app .env"))
    assert result == {"applied": True, "written": [f"{mount}/app"], "unchanged": 0}
    assert "KEPT" not in user.get(f"{mount}/app")


def test_import_keeps_types_for_a_dotenv_file_with_a_suffix(user):
    user.put("v2/app", {"PORT": 80})
    user.write_file(".env.production", "PORT=80\n")
    assert "1 unchanged" in user.run("kv import -yes v2/app .env.production")


def test_import_checks_all_files_first_and_follows_no_link(user):
    user.put("v2/a", {"OLD": "1"})
    user.run("kv delete v2/a")
    user.write_file("in/a.yaml", "apiVersion: v1\nkind: Secret\ndata:\n  A: eA==\n")
    Path("in/link.env").symlink_to(user.write_file("private/c.env", "A=1"))
    Path("in/folder").symlink_to(user.home / "private")
    for name, problem in (("in/z.env", "z.env: Line 1"), ("in/a.env", "same secret")):
        path = user.write_file(name, "s3cret")
        assert problem in user.run("kv import -yes v2/ in", 1)
        path.unlink()
    user.run("kv get -field=A v2/a", 2)
    assert user.run("kv import -yes v2/ in").count("Skipped") == 2
    assert (user.get("v2/a"), json.loads(user.run("kv list -format=json v2/"))) == ({"A": "x"}, ["a"])
    user.run("kv import -yes -verbatim v2/b in/a.yaml")
    assert user.run("kv get -field=kind v2/b") == "Secret"


@both_versions
def test_import_checks_the_limits_of_each_merged_secret_before_any_write(user, mount):
    user.put(f"{mount}/b", {"OLD": "x" * 600_000})
    user.write_file("in/a.env", "A=1")
    user.write_file("in/b.env", "NEW=" + "x" * 600_000)
    output = user.run(f"kv import -yes {mount}/ in", 1)
    assert "Nothing was imported. in/b.env: A secret has at most 1,048,512 bytes" in output
    assert "which -replace removes" in output
    user.run(f"kv get {mount}/a", 2)
    assert "Wrote 2 secrets" in user.run(f"kv import -yes -replace {mount}/ in")


def test_import_rejects_deeply_nested_json(user):
    user.write_file("deep.json", '{"a":' * 3000 + "1" + "}" * 3000)
    assert "deep.json: A secret has at most 128 levels" in user.run("kv import -yes v2/a deep.json", 1)


@both_versions
def test_import_spends_one_use_of_a_token_for_each_request_and_resumes_with_another(user, mount):
    for number in range(80):
        user.write_file(f"in/{number}.env", f"A={number}")
    line = f"kv import -yes {mount}/app in"
    uses_per_write = 2 if mount == "v1" else 1
    user.run("policy write limited -", stdin=io.BytesIO(b'path "*" { capabilities = ["create", "read", "update"] }'))

    def create_token(write_count):
        return user.run(f"token create -policy=limited -field=token -use-limit={80 + write_count * uses_per_write}")

    assert "At least 33 of 80 secrets were written" in user.run(line, 2, VAULT_TOKEN=create_token(33))
    assert "Wrote 47 secrets; 33 unchanged" in user.run(line, VAULT_TOKEN=create_token(47))
    assert "Wrote 0 secrets; 80 unchanged" in user.run(line)


def test_diff_compares_versions_and_paths_and_hides_values(user):
    user.put("v2/a", {"same": "s3cret", "type": 1, "old": "s3cret"})
    user.run("kv diff v2/a", 2)
    user.put("v2/a", {"same": "s3cret", "type": True, "new\x1b": "s3cret"})
    assert user.run("kv diff v2/a", 3) == "--- v2/a (version 1)\n+++ v2/a (version 2)\n+ new\\x1b\n- old\n~ type\n"
    assert "s3cret" not in user.run("kv diff -format=json v2/a", 3)
    assert "~ type = true -> 1\n" in user.run("kv diff -show-values -from-version=2 -to-version=1 v2/a", 3)
    user.put("v1/a", user.get("v2/a"))
    user.run("kv diff v1/a v2/a")
    user.run("kv diff -to-version=1 v1/ v2/", 1)
    user.run("kv diff -from-version=1 v1/a v2/a", 1)
    user.run("kv diff v1/ v2/a", 1)
    assert "No value found" in user.run("kv diff v1/a v2/missing", 2)


@both_versions
def test_edit_survives_invalid_json_and_a_concurrent_write(user, mount):
    user.put(f"{mount}/app", {"mine": "old", "both": "old"})
    editor = user.create_editor(
        """echo '{"mine": "new", "both": "new"' > "$1" """, """grep -q new "$1" && echo '}' >> "$1" """, "true"
    )
    writes = iter([{"mine": "old", "both": "other", "theirs": "other"}])
    terminal = Terminal(b"\n\n", lambda: [user.put(f"{mount}/app", data) for data in writes])
    output = user.run(f"kv edit {mount}/app", stdin=terminal, EDITOR=editor)
    assert "not valid JSON" in output
    assert "except for both" in output
    assert user.get(f"{mount}/app") == {"mine": "new", "both": "new", "theirs": "other"}
    assert not list(user.scratch.iterdir())


def test_edit_that_is_unchanged_or_discarded_leaves_nothing(user):
    user.put("v2/app", {"a": "1"})
    editor = user.create_editor('ls -ld "$1" "${1%/*}" > modes', 'echo { > "$1"')
    assert user.run("kv edit v2/app", EDITOR=editor) == "No changes.\n"
    assert [line[:10] for line in Path("modes").read_text().splitlines()] == ["drwx------", "-rw-------"]
    user.run("kv edit v2/app", 1, stdin=Terminal(b"discard\n"), EDITOR=editor)
    assert "Set VISUAL or EDITOR" in user.run("kv edit v2/app", 1, EDITOR="./missing")
    user.run("list cubbyhole/kv-edit", 2)
    assert not list(user.scratch.iterdir())


@pytest.mark.parametrize("can_store_draft", [True, False])
def test_denied_edit_is_kept_in_the_cubbyhole_or_else_in_its_file(user, can_store_draft):
    policy = 'path "v2/*" {capabilities=["read"]}\n'
    policy += "" if can_store_draft else 'path "cubbyhole/*" {capabilities=["deny"]}'
    user.environment["VAULT_TOKEN"] = user.create_token(policy)
    output = user.run("kv edit v2/app", 2, EDITOR=user.create_editor("""echo '{"a": "s3cret"}' > "$1" """))
    assert "s3cret" not in output
    if can_store_draft:
        assert "s3cret" in user.run(output.split('"')[1].removeprefix("strongroom "))
        assert not list(user.scratch.iterdir())
    else:
        (file,) = user.scratch.glob("*/secret.json")
        assert str(file) in output
        assert "s3cret" in file.read_text()


@pytest.mark.skipif(os.environ.get("LAPTOP_PLATFORM") == "win32", reason="not applicable: Windows has no SIGQUIT")
def test_edit_that_is_quit_at_the_prompt_is_kept_in_the_cubbyhole(user):
    def check_handler_and_quit():
        assert signal.getsignal(signal.SIGQUIT) is signal.default_int_handler  # or the signal would end pytest
        signal.raise_signal(signal.SIGQUIT)

    with pytest.raises(KeyboardInterrupt):
        user.run(
            "kv edit v2/app", stdin=Terminal(b"", check_handler_and_quit), EDITOR=user.create_editor('echo { > "$1"')
        )
    user.run("list cubbyhole/kv-edit")
    assert not list(user.scratch.iterdir())


def test_terminated_edit_is_kept_in_the_cubbyhole(user):
    editor = user.create_editor("""echo '{"a": "1"}' > "$1"; echo ready; read reply""")
    environment = user.environment | {"EDITOR": editor}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([BINARY, "kv", "edit", "v2/app"], env=environment, **pipes) as process:
        assert process.stdout.readline() == b"ready\n"
        process.send_signal(signal.SIGTERM)
        assert b"cubbyhole/kv-edit/" in process.stderr.read()
    assert not list(user.scratch.iterdir())


@both_versions
def test_share_link_opens_once_with_the_chosen_keys(user, mount):
    user.put(f"{mount}/app", {"a": 1.5, "b": "s3cret"})
    address, _, query = user.run(f"kv share -key=a -field=link {mount}/app").partition("#?")
    assert address == f"{user.environment['VAULT_ADDR']}/ui/vault/share"
    assert parse_qs(query)["namespace"] == [user.environment["VAULT_NAMESPACE"]]
    (token,) = parse_qs(query)["token"]
    assert json.loads(user.run("unwrap -format=json", VAULT_TOKEN=token))["data"] == {"a": "1.5"}
    user.run("unwrap", 2, VAULT_TOKEN=token)
    user.run(f"kv share -key=c {mount}/app", 1)


def test_share_link_can_be_listed_and_withdrawn(user):
    user.put("v2/app", {"a": "1"})
    share = json.loads(user.run("kv share -ttl=10m -format=json v2/app"))
    assert share["expires_after"].startswith("10m")
    assert share["accessor"] in user.run("kv share -list v2/app")
    assert share["accessor"] in user.run("kv share -list")
    user.run("kv share -list v2/other", 2)
    user.run(f"kv share -withdraw={share['accessor']}")
    user.run("unwrap", 2, VAULT_TOKEN=share["link"].partition("token=")[2])


def test_share_falls_back_to_plain_wrapping_with_a_warning(user):
    user.put("v2/app", {"a": "1"})
    token = user.create_token('path "v2/*" {capabilities=["read"]}\npath "sys/wrapping/share" {capabilities=["deny"]}')
    output = user.run("kv share -ttl=10m v2/app", VAULT_TOKEN=token)
    assert "cannot withdraw" in output
    assert "10m" in output


def test_second_argument_is_completed(user):
    user.put("v2/app", {"a": "1"})
    user.write_file("app.env", "")
    assert user.run("", COMP_LINE="vault kv diff v2/app v2/a") == "v2/app\n"
    assert user.run("", COMP_LINE="vault kv import v2/app app") == "app.env\n"


@pytest.mark.parametrize("script", ["missing.js", "index.html"], ids=["no UI", "another UI"])
def test_share_prints_an_unwrap_command_if_the_link_would_not_open(user, monkeypatch, script):
    user.put("v2/app", {"a": "s3cret"})
    assert "unwrap" not in user.run("kv share v2/app")
    monkeypatch.setattr(kv_share, "_PAGE_SCRIPT", script)
    output, warning = user.run("kv share -format=json v2/app").split("WARNING!")
    assert "will not open" in warning
    command = json.loads(output)["unwrap_command"].partition(" ")[2]
    assert f"-address={user.environment['VAULT_ADDR']} " in command
    assert "s3cret" in user.run(command, VAULT_TOKEN="", VAULT_NAMESPACE="")


@pytest.mark.parametrize("line", ["kv get -format=env v2/app", "kv export -format=env -yes v2/ out"])
def test_dotenv_output_warns_about_the_names_that_run_rejects(user, line):
    user.put("v2/app", {"LD_PRELOAD": "x", "RM": "x", "LD_SDK_KEY": "x"})
    output = user.run(line)
    assert output.count("WARNING!") == 2
    assert "LD_PRELOAD selects" in output


def test_null_is_an_empty_variable_and_survives_an_import(user):
    user.put("v2/app", {"V": None})
    assert user.run("kv get -format=env v2/app") == "V=\n"
    for text in ("V=", "V=null"):
        assert "1 unchanged" in user.run(f"kv import v2/app {user.write_file('app.env', text)}")


@pytest.mark.parametrize(
    "line",
    [
        "kv import -yes v2/app a.json",
        "kv put v2/app @a.json",
        "write v1/app -",
        "kv edit v2/app",
        "pki health-check -health-config=a.json pki",
    ],
)
def test_repeated_json_key_is_rejected(user, line):
    file = user.write_file("a.json", '{"A": "s3cret",\n"A": "s3cret2"}')
    output = user.run(line, 1, io.BytesIO(file.read_bytes()), EDITOR=f"cp {file}")
    assert 'Line 2: the key "A" appears twice' in output
    assert "s3cret" not in output


def test_verbatim_import_accepts_a_blank_file_only_in_a_directory(user):
    user.put("v2/blank/app", {"A": "1"})
    assert "It is blank" in user.run("kv import -verbatim -replace -yes v2/blank/app -", 1, io.BytesIO(b"\n"))
    assert user.get("v2/blank/app") == {"A": "1"}
    directory = user.write_file("export/app.env", "").parent
    assert "Wrote 1 secret" in user.run(f"kv import -verbatim -replace -yes v2/blank/ {directory}")


@pytest.mark.skipif(not shutil.which("vim"), reason="needs Vim")
@pytest.mark.parametrize("editor", ["vim", "./editor", "./vi"])
def test_vim_keeps_no_copy_of_an_edited_secret(user, editor):
    user.put("v2/app", {"a": "s3cret", "b": "1"})
    (user.home / "editor").symlink_to(shutil.which("vim"))
    user.write_file("vi", '#!/bin/sh\nexec vim "$@"').chmod(0o700)
    user.write_file(".vimrc", "set undofile undodir=~ backup backupdir=~ backupskip= viminfofile=~/history")
    user.write_file("keys", "jdd:wq\n")
    assert "removed a" in user.run("kv edit v2/app", EDITOR=f"{editor} --not-a-term -s keys", TERM="dumb")
    assert [file for file in user.home.rglob("*") if file.is_file() and b"s3cret" in file.read_bytes()] == []
