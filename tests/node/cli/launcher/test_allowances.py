"""How a reserved key is settled once: excluded by anyone, or allowed by the user alone."""

import pytest

from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.launcher.program import Program

ALLOW = 'allow = ["FLASK_APP"]'


@pytest.fixture
def run(vault, strongroom, tmp_path, monkeypatch):
    """Return a function that writes files, runs the command in `shop/src`, and returns its variables or its error."""

    def report_variables(_program, environment):
        raise CommandFailed(f"started with {environment.get('A')}, {environment.get('FLASK_APP')}")

    def run(files, *flags, **variables):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text.replace("ROOT", str(tmp_path)))
        return strongroom("run", *flags, "true", **{"HOME": str(tmp_path)} | variables).err

    vault.add_response("GET", "sys/internal/ui/mounts/kv/a", {"data": {"path": "kv/", "type": "kv"}})
    vault.add_response("GET", "kv/a", {"data": {"A": "a", "FLASK_APP": "app"}})
    (tmp_path / "shop/src").mkdir(parents=True)
    (tmp_path / "shop/.git").mkdir()
    monkeypatch.chdir(tmp_path / "shop/src")
    monkeypatch.setattr(Program, "replace_process", report_variables)
    return run


@pytest.mark.parametrize(
    ("text", "flags"),
    [
        ("", ["-exclude=FLASK_APP"]),
        ("", ["-exclude=FLASK_APP", "-allow=FLASK_APP", "-path=kv/a"]),
        ('exclude = ["FLASK_APP"]', []),
        ('env "dev" { exclude = ["FLASK_APP"] }', ["-env=dev"]),
    ],
)
def test_excluded_variable_keeps_the_value_of_the_user(run, text, flags):
    files = {"shop/.strongroom.hcl": f'paths = ["kv/a"]\n{text}'}
    assert run(files, *flags, FLASK_APP="own") == "started with a, own\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (ALLOW, "started with a, app"),
        (f'project "ROOT/shop/" {{ {ALLOW} }}', "started with a, app"),
        (f'project "ROOT/s" {{ {ALLOW} }}', "-allow=FLASK_APP"),
        (f'project "ROOT" {{ {ALLOW} }}', "-allow=FLASK_APP"),
        (f'project "." {{ {ALLOW} }}', "must be absolute"),
        ('project "/other" { allowed = [] }', "expected allow"),
        ('allow = "FLASK_APP"', "must be a list"),
    ],
)
def test_file_of_the_user_allows_a_name_everywhere_or_in_one_repository(run, text, message):
    assert message in run({".config/strongroom/run.hcl": text}, "-path=kv/a")


@pytest.mark.parametrize("variables", [{"XDG_CONFIG_HOME": ".config"}, {"HOME": "."}])
def test_file_in_the_clone_allows_nothing(run, variables):
    assert "-allow=FLASK_APP" in run({"shop/src/.config/strongroom/run.hcl": ALLOW}, "-path=kv/a", **variables)


@pytest.mark.parametrize(("file", "name"), [("shop/.strongroom.hcl", "paths"), (".config/strongroom/run.hcl", "allow")])
def test_syntax_error_quotes_no_value(run, file, name):
    error = run({"shop/.strongroom.hcl": 'paths = ["kv/a"]', file: f"{name} = MARKED"})
    assert f"{file}: At 1:9" in error
    assert "MARKED" not in error
