"""The render loop: evaluate templates whose dependencies changed, debounce, then deliver the output."""

import asyncio
import math
import os
import secrets
from collections.abc import Callable, Iterable, Mapping
from typing import Final, cast

import structlog

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.common.paths import is_file
from strongroom_node.agent.atomic_file import StaleTemporaryFiles
from strongroom_node.agent.commands import CommandRunner
from strongroom_node.agent.dependencies import DependencyStore
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.outputs import write_outputs
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import RenderSchedule, TemplateJob
from strongroom_node.agent.template import (
    Dependency,
    EvaluationInputs,
    MissingValueError,
    PluginOutput,
    Result,
    TemplateError,
)
from strongroom_node.agent.template_source import LoadedTemplate, describe_template_error

DISCOVERY_ROUNDS_MAX: Final = 16
"""The limit on a chain of dependencies, each of which is found only with the value of the previous one.

Without it, a template that reads a path containing the current time would be evaluated forever.
"""

_log = structlog.get_logger("agent.template")


class Renderer:
    """Renders all templates. A template that fails keeps its old output and does not affect the others."""

    def __init__(
        self,
        runtime: Runtime,
        store: DependencyStore,
        commands: CommandRunner,
        environ: Mapping[str, str],
        on_env_rendered: Callable[[Mapping[str, str]], None] | None = None,
    ) -> None:
        """`on_env_rendered` receives the outputs of all `env_template` blocks whenever they are complete."""
        self._runtime = runtime
        self._store = store
        self._commands = commands
        self._environ = environ
        self._on_env_rendered = on_env_rendered
        self._jobs: dict[str, TemplateJob] = {}
        self._undelivered_jobs: set[TemplateJob] = set()
        self._jobs_by_dependency: dict[Dependency, set[TemplateJob]] = {}
        self._released: set[Dependency] = set()
        """The dependencies that a template has stopped using. One of the next evaluations may take them over."""
        self._schedule = RenderSchedule(ignores_wait=runtime.config.exit_after_auth)
        self._stale_files = StaleTemporaryFiles()
        self._wake = asyncio.Event()
        self._wake_at = math.inf
        self.all_templates_delivered = asyncio.Event()
        """Set once the output of every template has been delivered to its destination."""
        store.subscribe(self._handle_change, self._handle_failure_change)

    def set_templates(self, templates: Iterable[LoadedTemplate]) -> None:
        """Replace the templates. A template with an unchanged destination keeps the leases that it still uses."""
        previous_jobs = self._jobs
        self._jobs = {}
        for position, loaded_template in enumerate(templates):
            job = previous_jobs.pop(loaded_template.config.name, None)
            if job is None or job.loaded_template != loaded_template:
                job = job or TemplateJob(loaded_template)
                self._schedule.request_evaluation(job, self._runtime.clock.monotonic())
            job.loaded_template = loaded_template
            job.position = position
            job.rewrite_at = 0.0
            job.discovery_round = 0
            self._jobs[job.name] = job
            self._schedule.schedule_delivery(job)
        for job in previous_jobs.values():
            job.result = None  # a delivery in flight must not schedule the next one
            self._schedule.remove(job)
            self._set_dependencies(job, frozenset())
            self._runtime.metrics.remove_gauge("template.stale", template=job.name)
        self._undelivered_jobs = {job for job in self._jobs.values() if job.delivered is None}
        self._stale_files = StaleTemporaryFiles()
        self._wake.set()

    async def run(self) -> None:
        """Render until cancelled. Raises AgentFailed under `exit_on_retry_failure` or `exit_after_auth`."""
        while True:
            now = self._runtime.clock.monotonic()
            self._evaluate_all(self._schedule.pop_due_evaluations(now))
            due_jobs = self._schedule.pop_due_deliveries(now)
            self._evaluate_all([job for job in due_jobs if job.unevaluated_changes is not None])
            self._store.release(self._released.difference(self._jobs_by_dependency))
            self._released.clear()
            self._wake.clear()
            await self._deliver([job for job in due_jobs if job.result is not None])
            if not self._undelivered_jobs:
                self.all_templates_delivered.set()
            self._wake_at = self._schedule.next_deadline
            await self._runtime.wait_until(self._wake, self._wake_at)

    def _handle_change(self, dependency: Dependency) -> None:
        for job in self._jobs_by_dependency.get(dependency, ()):
            self._schedule.record_change(job, dependency, self._runtime.clock.monotonic())
            if job.result is not None and not isinstance(dependency, PluginOutput):
                for plugin in job.plugins:
                    self._store.refresh(plugin)
        if self._schedule.next_deadline < self._wake_at:
            self._wake.set()

    def _handle_failure_change(self, dependency: Dependency) -> None:
        for job in self._jobs_by_dependency.get(dependency, ()):
            if self._store.is_failing(dependency):
                job.failing.add(dependency)
            else:
                job.failing.discard(dependency)
            self._publish_staleness(job)

    def _set_dependencies(self, job: TemplateJob, dependencies: frozenset[Dependency]) -> None:
        for dependency in job.dependencies - dependencies:
            self._jobs_by_dependency[dependency].remove(job)
            if not self._jobs_by_dependency[dependency]:
                del self._jobs_by_dependency[dependency]
                self._released.add(dependency)
        for dependency in dependencies - job.dependencies:
            self._jobs_by_dependency.setdefault(dependency, set()).add(job)
            self._store.retain(dependency)
        job.dependencies = dependencies
        job.plugins = tuple(dependency for dependency in dependencies if isinstance(dependency, PluginOutput))
        job.failing = set(filter(self._store.is_failing, dependencies))

    def _evaluate_all(self, jobs: list[TemplateJob]) -> None:
        for job in jobs:
            self._evaluate(job)
            self._schedule.record_evaluation(job, self._runtime.clock.monotonic())
            self._publish_staleness(job)

    def _evaluate(self, job: TemplateJob) -> None:
        discovery_rounds = job.missing
        job.missing = {}
        job.result = None
        inputs = EvaluationInputs(self._environ, self._runtime.clock.time(), secrets.randbelow)
        try:
            result = job.loaded_template.template.evaluate(self._store.values, inputs)
        except TemplateError as error:
            # The old output stays in use, so its leases must stay valid.
            dependencies = frozenset(cast("tuple[Dependency, ...]", error.dependencies))
            self._set_dependencies(job, dependencies.union(job.delivered.used if job.delivered else ()))
            job.discovery_round = 0
            reason = describe_template_error(job.loaded_template.config, error)
            if isinstance(error, MissingValueError):
                self._record_missing_value(job, reason)
            else:
                self._record_failure(job, reason)
            return
        for certificate in result.certificates_with_lost_key:
            _log.info(
                "issuing a new certificate",
                secret=str(certificate),
                reason="no output file has its private key, or its keystore with the current password",
            )
            self._store.discard(certificate)
        if result.missing:
            job.discovery_round += not job.dependencies.issuperset(result.missing)
            if job.discovery_round > DISCOVERY_ROUNDS_MAX:
                self._record_failure(
                    job, f"the template still has unresolved dependencies after {DISCOVERY_ROUNDS_MAX} evaluations"
                )
            else:
                self._set_dependencies(job, job.dependencies.union(result.used))
                job.missing = {
                    dependency: discovery_rounds.get(dependency, job.discovery_round) for dependency in result.missing
                }
            return
        self._set_dependencies(job, frozenset(result.used))
        job.discovery_round = 0
        if job.loaded_template.config.variable and b"\0" in result.output:
            self._record_failure(job, "an environment variable cannot contain a NUL character")
            return
        job.result = result

    async def _deliver(self, jobs: list[TemplateJob]) -> None:
        for job in jobs:
            self._schedule.start_delivery(job)
        changed_jobs = []
        for job in jobs:
            if await self._write(job):
                changed_jobs.append(job)
            self._schedule.schedule_delivery(job)
            self._publish_staleness(job)
        for job in changed_jobs:
            self._runtime.metrics.increment("template.rendered")
            _log.info("template rendered", template=job.name)
            if job.loaded_template.config.command is not None:
                self._commands.submit(job.loaded_template.config.command, job.name)
        if jobs and self._on_env_rendered is not None and not self._undelivered_jobs:
            self._on_env_rendered(
                {name: os.fsdecode(job.delivered.output) for name, job in self._jobs.items() if job.delivered}
            )

    def _warn_about_output(self, job: TemplateJob, result: Result) -> None:
        for certificate in result.key_only_certificates:
            if all(other is job for other in self._jobs_by_dependency.get(certificate, ())):
                _log.warning(
                    "the private key from pkiCert matches no certificate of another template; "
                    "call pkiCert once, and write the second file with writeToFile",
                    template=job.name,
                )

    async def _write(self, job: TemplateJob) -> bool:
        """Write a job's files, and return whether its output changed."""
        result, previous, config, runtime = job.result, job.delivered, job.loaded_template.config, self._runtime
        if result is None:
            return False
        try:
            # Write in a thread, because a slow disk must not delay the renewal of the token and the leases.
            is_changed = await asyncio.to_thread(
                write_outputs,
                config,
                result,
                runtime.config.default_perms,
                stale_files=self._stale_files if previous is None else None,
                is_rewrite=previous is result,
            )
        except OSError as error:
            job.write_failures += 1
            job.rewrite_at = runtime.clock.monotonic() + REQUEST_BACKOFF.compute_delay(
                job.write_failures, runtime.clock.random()
            )
            is_final = job.write_failures > runtime.config.vault.retries_max
            self._record_failure(job, f"cannot write the output: {describe_error(error)}", is_final=is_final)
            return False
        if job.error:
            _log.info("template recovered", template=job.name)
        if previous is None or previous.output != result.output:
            self._warn_about_output(job, result)
        job.delivered, job.error, job.write_failures = result, "", 0
        self._undelivered_jobs.discard(job)
        job.rewrite_at = runtime.clock.monotonic() + runtime.config.template_config.static_secret_render_interval
        return is_changed or (bool(config.variable) and (previous is None or previous.output != result.output))

    def _record_missing_value(self, job: TemplateJob, reason: str) -> None:
        """Record an error that Vault does not have. It must not stop an agent whose previous output is in use."""
        config = self._runtime.config
        if job.delivered is None and config.exit_after_auth and config.exec is None:
            raise AgentFailed(f"template {job.name}: {reason}")
        has_output = job.delivered is not None or is_file(job.loaded_template.config.destination, on_error=False)
        self._record_failure(job, reason, is_final=not has_output)

    def _record_failure(self, job: TemplateJob, reason: str, *, is_final: bool = True) -> None:
        self._runtime.metrics.increment("template.failure")
        if (
            is_final
            and self._runtime.config.template_config.exit_on_retry_failure
            and job.loaded_template.config.error_fatal
        ):
            raise AgentFailed(f"template {job.name}: {reason}")
        if reason != job.error:
            _log.error("template failed", template=job.name, error=reason)
        job.error = reason

    def _publish_staleness(self, job: TemplateJob) -> None:
        if self._jobs.get(job.name) is job:  # a reload may remove a template during its delivery
            self._runtime.metrics.set_gauge("template.stale", int(bool(job.error or job.failing)), template=job.name)
