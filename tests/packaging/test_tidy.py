"""Conventions that no linter checks: sizes, leftovers, the mirror of tests, and links in documents."""

import ast
import fnmatch
import os
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.harness.manual import list_anchors

pytestmark = pytest.mark.pinned_table

PROJECT = Path(__file__).resolve().parents[2]
PACKAGES = {
    "storage": PROJECT / "storage" / "strongroom_storage",
    "cluster": PROJECT / "cluster" / "strongroom_cluster",
    "node": PROJECT / "node" / "strongroom_node",
    "client": PROJECT / "client" / "strongroom_client",
}
LINES_MAX = 600
FUNCTION_LINES_MAX = 60
OUTSIDE = {".git", ".venv", ".cache", "node_modules", "run", "build", "dist", "__pycache__", ".hypothesis"}
# Joined, so that this file does not find itself.
LEFTOVERS = re.compile(
    rf"\b({'TO' + 'DO'}|{'FIX' + 'ME'}|{'X' * 3}|{'HA' + 'CK'})\b|raise {'NotImplemented' + 'Error'}"
)
PACKAGE_MODULES_MAX = 25
FLAT_PACKAGES = {"node/strongroom_node/cli/commands", "tests/node/cli", "tests/compat", "tests/interop"}
"""Plain lists, with one file for each command or each third-party program."""
NARROW_JSON_HANDLERS = {
    "node/strongroom_node/sdk/kubernetes/documents.py",  # falls back to YAML; its caller handles deep nesting
}
# Besides each registry.py: two more lists of extensions, and `import_in_thread`, which returns nothing.
IMPORTERS_BY_NAME = {
    "node/strongroom_node/cli/lookup.py",
    "node/strongroom_node/identity/mfa/services/__init__.py",
    "node/strongroom_node/sdk/concurrency/loading.py",
}
ANNOTATION_READERS = {
    "node/strongroom_node/gotemplate/signatures.py",  # of template functions, which keep theirs
    "node/strongroom_node/sdk/kubernetes/documents.py",  # of classes
    "node/strongroom_node/sdk/parsing/protobuf_codec.py",  # of classes
    "node/strongroom_node/workers/messages.py",  # of a class
}
UNTESTED = Path(__file__).with_name("untested.txt")


def files(*patterns: str, below: Path = PROJECT) -> Iterator[Path]:
    for directory, subdirectories, names in os.walk(below):
        subdirectories[:] = sorted(set(subdirectories) - OUTSIDE)
        for pattern in patterns:
            yield from (Path(directory, name) for name in sorted(fnmatch.filter(names, pattern)))


def modules() -> Iterator[tuple[str, Path]]:
    """(layer, module) for everything the wheel ships."""
    for layer, package in PACKAGES.items():
        yield from ((layer, path) for path in files("*.py", below=package))


def shown(path: Path) -> str:
    return path.relative_to(PROJECT).as_posix()


@pytest.mark.integration
def test_no_module_exceeds_the_line_limit() -> None:
    lengths = {shown(path): len(path.read_text().splitlines()) for _, path in modules()}
    assert not {name: lines for name, lines in lengths.items() if lines > LINES_MAX}


@pytest.mark.integration
def test_no_function_exceeds_the_line_limit() -> None:
    lengths = {
        f"{shown(path)}: {node.name}": (node.end_lineno or 0) - node.lineno + 1
        for _, path in modules()
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    assert not {name: lines for name, lines in lengths.items() if lines > FUNCTION_LINES_MAX}


def test_no_package_exceeds_the_module_limit() -> None:
    paths = [*(path for _, path in modules()), *files("*.py", below=PROJECT / "tests")]
    sizes = Counter(path.parent for path in paths if path.name != "__init__.py")
    crowded = {shown(package): size for package, size in sizes.items() if size > PACKAGE_MODULES_MAX}
    assert not {package: size for package, size in crowded.items() if package not in FLAT_PACKAGES}


@pytest.mark.integration
def test_no_file_has_a_marker_for_unfinished_work() -> None:
    violations = [
        f"{shown(path)}:{number}"
        for path in files("*.py", "*.mjs", "*.toml", "Makefile", ".importlinter")
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if LEFTOVERS.search(line)
    ]
    assert not violations


@pytest.mark.guarantee(label="G62")
@pytest.mark.integration
def test_no_module_imports_pickle() -> None:
    """A pickle from a disk or a wire runs code; there is none, not even in tests."""
    forbidden = {"pickle", "cPickle", "shelve", "marshal", "dill"}
    violations = []
    for path in files("*.py"):
        source = path.read_text()
        if not any(name in source for name in forbidden):
            continue
        if shown(path) == "packager/bytecode.py":  # it writes the .pyc files of a package
            assert set(re.findall(r"marshal\.\w+", source)) == {"marshal.dumps"}
            continue
        for node in ast.walk(ast.parse(source)):
            names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            names += [node.module or ""] if isinstance(node, ast.ImportFrom) else []
            if any(name.split(".")[0] in forbidden for name in names):
                violations.append(f"{shown(path)}:{node.lineno}")
    assert not violations


def test_only_registries_import_by_name() -> None:
    """Neither import-linter nor mypy sees an import through a string. Use `lazy from` instead."""
    importers = {
        shown(path)
        for _, path in modules()
        if path.name != "registry.py" and re.search(r"\b(import_module|__import__|resolve_name)\b", path.read_text())
    }
    assert importers == IMPORTERS_BY_NAME


def test_no_module_reads_what_the_packaged_bytecode_lacks() -> None:
    """`packager/bytecode.py` drops docstrings, and the annotations of functions and globals."""
    readers = re.compile(
        r"__doc__|__annotat|annotationlib|get_annotations|get_type_hints|singledispatch|import inspect$|from inspect ",
        re.MULTILINE,
    )
    assert {shown(path) for _, path in modules() if readers.search(path.read_text())} == ANNOTATION_READERS


def test_except_clauses_around_json_decoding_catch_more_than_msgspec_errors() -> None:
    """msgspec raises no DecodeError for invalid UTF-8 or deep nesting. Only direct calls in a `try` are checked."""
    violations = {
        shown(path)
        for _, path in modules()
        if "msgspec.json.decode(" in (source := path.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Try) and any("msgspec.json.decode(" in ast.unparse(line) for line in node.body)
        for handler in node.handlers
        if handler.type and re.search(r"msgspec\.(Decode|Msgspec)Error", ast.unparse(handler.type))
    }
    assert not violations - NARROW_JSON_HANDLERS


def test_every_package_is_typed() -> None:
    assert all((package / "py.typed").exists() for package in PACKAGES.values())


@pytest.mark.integration
def test_list_of_untested_packages_only_shrinks() -> None:
    """A package is tested in its mirror folder, or by any test that imports from it. The list of others may only shrink."""
    texts = "\n".join(path.read_text() for path in files("*.py", below=PROJECT / "tests"))
    untested = set()
    for layer, package in PACKAGES.items():
        for folder in {path.parent for path in files("*.py", below=package) if path.name != "__init__.py"}:
            inside = folder.relative_to(package)
            dotted = ".".join((package.name, *inside.parts))
            mirrored = any((PROJECT / "tests" / layer / inside).glob("test_*.py"))
            if not mirrored and not re.search(rf"\b{re.escape(dotted)}\b", texts):
                untested.add(shown(folder))
    allowed = set(UNTESTED.read_text().split())
    new, settled = sorted(untested - allowed), sorted(allowed - untested)
    assert not new, "write tests for these:\n" + "\n".join(new)
    assert not settled, "these are tested or gone, take them out of untested.txt:\n" + "\n".join(settled)


def test_test_directories_mirror_packages() -> None:
    strangers = [
        shown(path)
        for layer, package in PACKAGES.items()
        for path in files("test_*.py", below=PROJECT / "tests" / layer)
        if not (package / path.parent.relative_to(PROJECT / "tests" / layer)).is_dir()
    ]
    assert not strangers


@pytest.mark.integration
def test_test_names_are_unique_in_a_directory_and_not_shadowed() -> None:
    """Two functions of one name in one file: the first would silently not run."""
    duplicates = []
    for path in files("test_*.py", below=PROJECT / "tests"):
        names = [
            node.name
            for node in ast.parse(path.read_text()).body
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        ]
        duplicates += [f"{shown(path)}: {name}" for name in set(names) if names.count(name) > 1]
    assert not duplicates


DOCUMENTS = sorted(path for path in files("*.md") if path.name != "KNOWN.md")


@pytest.mark.parametrize("document", DOCUMENTS, ids=shown)
def test_documents_mention_only_make_targets_that_exist(document: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (PROJECT / "Makefile").read_text(), re.MULTILINE))
    named = set(re.findall(r"(?:`|^\s*)make ([a-z-]+)", document.read_text(), re.MULTILINE))
    assert not named - targets


@pytest.mark.parametrize("document", DOCUMENTS, ids=shown)
def test_documents_link_to_files_that_exist(document: Path) -> None:
    links = re.findall(r"\]\(([^)#\s]+)(?:#[^)]*)?\)", document.read_text())
    broken = [link for link in links if "://" not in link and not (document.parent / link).exists()]
    assert not broken


def test_documents_link_to_headings_that_exist() -> None:
    broken = [
        f"{shown(document)}: {target}#{anchor}"
        for document in DOCUMENTS
        for target, anchor in re.findall(r"\]\(([^)#\s:]*)#([^)]+)\)", document.read_text())
        if anchor not in list_anchors(document.parent / target if target else document)
    ]
    assert not broken


@pytest.mark.parametrize("text", ["**Status: ", "pip install", "strongroom server -dev", "make demo", "make test"])
def test_readme_shows_its_status_and_first_commands_on_its_first_screen(text: str) -> None:
    assert text in "\n".join((PROJECT / "README.md").read_text().splitlines()[:24])


def test_help_lists_every_target() -> None:
    text = (PROJECT / "Makefile").read_text()
    declared = set(re.findall(r"^\.PHONY: ([a-z-]+)$", text, re.MULTILINE))
    descriptions = dict(re.findall(r"^([a-z-]+):.*## (.+)$", text, re.MULTILINE))
    mentioned = set(re.findall(r"`make ([a-z-]+)`", " ".join(descriptions.values())))
    assert declared == {"help", *descriptions, *mentioned}
    assert len(descriptions) <= 25, "the help must fit on one screen: add an area to tests/full.mk instead"
