"""When the renderer evaluates and delivers templates, with values that the test supplies."""

import asyncio
from collections import Counter

import pytest
from support.harness.clocks import ManualClock

from strongroom_node.agent import renderer, schedule
from strongroom_node.agent.config.schema import AgentConfig, TemplateConfig, Wait
from strongroom_node.agent.metrics import AgentMetrics
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import DEFAULT_WAIT, INCOMPLETE_WAIT
from strongroom_node.agent.template import FileContents, PluginOutput, Template
from strongroom_node.agent.template_source import load_templates

FOLDER = '{{ range file "folder" | split "," }}{{ if . }}{{ file . }}{{ end }}{{ end }}'
NAMES = [f"s{number}" for number in range(20)]


class FakeStore:
    """A DependencyStore that fetches nothing."""

    def __init__(self):
        self.values = {}
        self.retained = set()
        self.failing = set()
        self.refreshed = []
        self.retain = self.retained.add
        self.refresh = self.refreshed.append
        self.is_failing = self.failing.__contains__

    def subscribe(self, on_change, on_failure_change):
        self.on_change = on_change
        self.on_failure_change = on_failure_change

    def release(self, dependencies):
        for dependency in dependencies:
            self.retained.remove(dependency)
            self.values.pop(dependency, None)


class RenderLoop:
    """A renderer whose templates read files, and whose outputs are recorded instead of written."""

    def __init__(self):
        self.clock = ManualClock()
        self.store = FakeStore()
        self.metrics = AgentMetrics()
        self.renderer = renderer.Renderer(Runtime(AgentConfig(), self.clock, self.metrics), self.store, None, {})
        self.evaluations = Counter()
        self.writes = []
        self.task = None
        self.disk_responds = asyncio.Event()
        self.disk_responds.set()

    async def write(self, _function, config, result, *_arguments, **_options):
        await self.disk_responds.wait()
        self.writes.append((config.destination, result.output.decode()))
        return True

    async def configure(self, wait=None, **contents):
        blocks = tuple(TemplateConfig(destination=name, contents=text, wait=wait) for name, text in contents.items())
        templates, errors = load_templates(AgentConfig(templates=blocks))
        assert not errors
        self.renderer.set_templates(templates)
        self.task = self.task or asyncio.create_task(self.renderer.run())
        await self.advance(0)

    async def supply(self, name, value, seconds=0.0):
        dependency = FileContents(name)
        assert dependency in self.store.retained
        self.store.values[dependency] = value
        self.store.on_change(dependency)
        await self.advance(0)
        await self.advance(seconds)

    async def advance(self, seconds):
        self.clock.advance(seconds + 1e-6)
        for _ in range(8):
            await asyncio.sleep(0)

    def list_stale(self):
        (family,) = [family for family in self.metrics.iter_readings() if family.name == "agent.template.stale"]
        return [dict(point.labels)["template"] for point in family.points if point.value]


@pytest.fixture
async def loop(monkeypatch):
    loop = RenderLoop()
    evaluate = Template.evaluate

    def count_evaluation(template, *arguments):
        loop.evaluations.update(template.options.certificate_destinations)
        return evaluate(template, *arguments)

    monkeypatch.setattr(Template, "evaluate", count_evaluation)
    monkeypatch.setattr(asyncio, "to_thread", loop.write)
    yield loop
    assert not loop.task.done(), loop.task.result()
    loop.task.cancel()
    await asyncio.wait([loop.task])


async def render_folder(loop, **other_templates):
    await loop.configure(out=FOLDER, **other_templates)
    await loop.supply("folder", ",".join(NAMES))
    for name in NAMES:
        await loop.supply(name, "a", 0.02)
    await loop.advance(DEFAULT_WAIT.min)


async def test_first_render_evaluates_once_for_each_level_of_dependencies(loop):
    await render_folder(loop)
    assert (loop.evaluations["out"], loop.writes) == (3, [("out", "a" * 20)])


async def test_simultaneous_changes_are_evaluated_twice_and_all_written_after_one_debounce(loop):
    await render_folder(loop)
    for name in NAMES:
        await loop.supply(name, "b", 0.01)
    await loop.advance(DEFAULT_WAIT.min - 0.01)
    assert (loop.evaluations["out"], loop.writes[1:]) == (3 + 2, [("out", "b" * 20)])


async def test_long_series_of_changes_is_evaluated_once_for_each_write(loop):
    await render_folder(loop)
    for number in range(27):
        await loop.supply("s0", str(number), 0.06)
    assert (loop.evaluations["out"], len(loop.writes)) == (3 + 1 + 3, 1 + 3)


async def test_large_template_is_debounced_in_proportion_to_its_size(loop, monkeypatch):
    monkeypatch.setattr(schedule, "DEBOUNCE_DEPENDENCIES_MAX", 2)
    await render_folder(loop, other='{{ file "a" }}')
    await loop.advance(10)
    for name in NAMES:
        await loop.supply(name, "b", 0.2)
    await loop.advance(1)
    assert (loop.evaluations["out"], loop.writes) == (3 + 2, [("out", "a" * 20), ("out", "b" * 20)])
    await loop.supply("a", "1", DEFAULT_WAIT.min)
    assert loop.writes[-1] == ("other", "1")


@pytest.mark.parametrize("wait", [None, Wait(0.1, 0.2)])
async def test_constant_changes_neither_starve_a_template_nor_get_an_outdated_result_written(loop, wait):
    await loop.configure(wait, out='{{ file "a" }}')
    for number in range(9 if wait is None else 4):
        await loop.supply("a", str(number), 0.06)
    assert loop.writes == [("out", str(number))]


async def test_hanging_fetch_does_not_delay_another_template(loop):
    await loop.configure(out=FOLDER, other='{{ file "s0" }}')
    await loop.supply("folder", "s0,hanging")
    for value in "ab":
        await loop.supply("s0", value, DEFAULT_WAIT.min)
        assert loop.writes[-1] == ("other", value)
    assert not loop.renderer.all_templates_delivered.is_set()


async def test_template_is_rendered_without_a_hanging_fetch_that_it_no_longer_needs(loop):
    await loop.configure(out='{{ with file "a" }}{{ . }}{{ else }}{{ file "hanging" }}{{ end }}')
    await loop.supply("a", "1", INCOMPLETE_WAIT.min)
    await loop.advance(DEFAULT_WAIT.min)
    assert (loop.writes, loop.store.retained) == ([("out", "1")], {FileContents("a")})


async def test_subfolders_that_arrive_slowly_do_not_exceed_the_discovery_limit(loop):
    await loop.configure(out=FOLDER.replace("file .", "with file . }}{{ file . }}{{ end"))
    await loop.supply("folder", ",".join(NAMES))
    for name in NAMES:
        await loop.supply(name, f"{name}/a", INCOMPLETE_WAIT.min)
    for name in NAMES:
        await loop.supply(f"{name}/a", "a")
    await loop.advance(DEFAULT_WAIT.min)
    assert loop.writes == [("out", "a" * 20)]


async def test_endless_discovery_fails_even_while_another_fetch_hangs(loop):
    await loop.configure(out='{{ file "hanging" }}{{ file (timestamp "unix") }}')
    for _ in range(renderer.DISCOVERY_ROUNDS_MAX):
        (dependency,) = loop.store.retained - {FileContents("hanging"), *loop.store.values}
        await loop.supply(dependency.path, "a", 1)
    assert loop.list_stale() == ["out"]
    assert len(loop.store.retained) == 1 + renderer.DISCOVERY_ROUNDS_MAX


async def test_templates_that_change_together_are_written_together_in_their_configured_order(loop):
    await loop.configure(**{name: f'{{{{ file "{name}" }}}}' for name in NAMES})
    for name in reversed(NAMES):
        assert not loop.writes
        await loop.supply(name, "a", 0.02)
    await loop.advance(DEFAULT_WAIT.min)
    assert loop.writes == [(name, "a") for name in NAMES]
    assert set(loop.evaluations.values()) == {2}


async def test_change_during_a_delivery_starts_a_new_debounce(loop):
    await loop.configure(one='{{ file "a" }}', two='{{ file "a" }}')
    loop.disk_responds.clear()
    await loop.supply("a", "1", DEFAULT_WAIT.max)
    await loop.supply("a", "2")
    loop.disk_responds.set()
    await loop.advance(0)
    assert loop.writes == [("one", "1"), ("two", "1")]
    await loop.advance(DEFAULT_WAIT.min)
    assert loop.writes[2:] == [("one", "2"), ("two", "2")]


async def test_template_that_is_removed_during_a_delivery_is_never_written_again(loop):
    await loop.configure(one='{{ file "a" }}', two='{{ file "a" }}')
    loop.disk_responds.clear()
    await loop.supply("a", "1", DEFAULT_WAIT.min)
    await loop.configure()
    loop.disk_responds.set()
    await loop.advance(0)
    await loop.advance(3600)
    assert (loop.writes, loop.store.retained) == ([("one", "1")], set())
    assert not [point for family in loop.metrics.iter_readings() for point in family.points]


async def test_value_is_retained_while_any_template_uses_it_even_across_a_reload(loop):
    await loop.configure(one='{{ file "a" }}', two='{{ file "a" }}{{ file "b" }}')
    await loop.supply("a", "1")
    await loop.configure(one='{{ file "a" }}')
    await loop.configure(renamed='{{ file "a" }}')
    await loop.advance(DEFAULT_WAIT.min)
    assert (loop.writes, loop.store.retained) == ([("renamed", "1")], {FileContents("a")})


async def test_only_the_templates_that_use_a_failing_value_are_stale(loop):
    await loop.configure(one='{{ file "a" }}', two='{{ file "b" }}')
    loop.store.failing.add(FileContents("a"))
    loop.store.on_failure_change(FileContents("a"))
    assert loop.list_stale() == ["one"]
    await loop.configure(one='{{ file "b" }}', two='{{ file "b" }}', three='{{ file "a" }}')
    assert loop.list_stale() == ["one", "three"]  # `one` retains its old values until it is complete
    await loop.supply("b", "1")
    assert loop.list_stale() == ["three"]
    loop.store.failing.clear()
    loop.store.on_failure_change(FileContents("a"))
    assert loop.list_stale() == []


async def test_change_reruns_the_plugins_of_a_complete_template(loop):
    plugin = PluginOutput("program", ())
    await loop.configure(out='{{ plugin "program" }}{{ file "a" }}')
    loop.store.values[plugin] = "p"
    loop.store.on_change(plugin)
    await loop.supply("a", "1")
    assert not loop.store.refreshed
    await loop.supply("a", "2")
    assert loop.store.refreshed == [plugin]
