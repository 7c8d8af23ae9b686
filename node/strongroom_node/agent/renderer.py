"""The render loop: evaluate templates whose dependencies changed, debounce, then deliver the output."""

import asyncio
import os
import secrets
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, cast

import structlog

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_node.agent.commands import CommandRunner
from strongroom_node.agent.dependencies import DependencyStore
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.outputs import write_outputs
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.schedule import DEFAULT_WAIT, Burst, extend_burst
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
"""The limit on consecutive evaluations that find new dependencies.

Without it, a template that reads a path containing the current time would be evaluated forever.
"""

_log = structlog.get_logger("agent.template")


@dataclass(slots=True, eq=False)
class _TemplateJob:
    """The state of one template."""

    loaded_template: LoadedTemplate
    needs_evaluation: bool = True
    dependencies: frozenset[Dependency] = frozenset()
    discovery_rounds: int = 0
    result: Result | None = field(default=None, repr=False)
    """The latest evaluation, if it was complete."""
    delivered: Result | None = field(default=None, repr=False)
    burst: Burst | None = None
    """The series of changes that is being debounced before `result` is written, or None if there is none."""
    rewrite_at: float = 0.0
    """When to rewrite an unchanged `result`: to retry a failed write, or to restore a file that was modified."""
    write_failures: int = 0
    error: str = ""

    @property
    def name(self) -> str:
        return self.loaded_template.config.name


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
        self._jobs: list[_TemplateJob] = []
        self._wake = asyncio.Event()
        self.all_templates_delivered = asyncio.Event()
        """Set once the output of every template has been delivered to its destination."""
        store.subscribe(self._handle_change, self._wake.set)

    def set_templates(self, templates: Iterable[LoadedTemplate]) -> None:
        """Replace the templates. A template with an unchanged destination keeps the leases that it still uses."""
        previous = {job.name: job for job in self._jobs}
        self._jobs = []
        for loaded_template in templates:
            job = previous.pop(loaded_template.config.name, None) or _TemplateJob(loaded_template)
            job.needs_evaluation |= job.loaded_template != loaded_template
            job.loaded_template, job.rewrite_at, job.discovery_rounds = loaded_template, 0.0, 0
            self._jobs.append(job)
        for name in previous:
            self._runtime.metrics.remove_gauge("template.stale", template=name)
        self._wake.set()

    async def run(self) -> None:
        """Render until cancelled. Raises AgentFailed under `exit_on_retry_failure` or `exit_after_auth`."""
        while True:
            self._wake.clear()
            for job in self._jobs:
                if job.needs_evaluation:
                    self._evaluate(job)
            self._store.retain({dependency for job in self._jobs for dependency in job.dependencies})
            now = self._runtime.clock.monotonic()
            await self._deliver([job for job, deadline in self._list_deadlines() if deadline <= now])
            self._publish_state()
            deadlines = [deadline for _, deadline in self._list_deadlines()]
            await self._runtime.wait_until(self._wake, min(deadlines, default=None))

    def _handle_change(self, dependency: Dependency) -> None:
        for job in self._jobs:
            if dependency not in job.dependencies:
                continue
            job.needs_evaluation = True
            if job.result is not None and not isinstance(dependency, PluginOutput):
                for other_dependency in job.dependencies:
                    if isinstance(other_dependency, PluginOutput):
                        self._store.refresh(other_dependency)
        self._wake.set()

    def _evaluate(self, job: _TemplateJob) -> None:
        job.needs_evaluation, job.result = False, None
        inputs = EvaluationInputs(self._environ, self._runtime.clock.time(), secrets.randbelow)
        try:
            result = job.loaded_template.template.evaluate(self._store.values, inputs)
        except TemplateError as error:
            # The old output stays in use, so its leases must stay valid.
            job.dependencies = frozenset(cast("tuple[Dependency, ...]", error.dependencies)).union(
                job.delivered.used if job.delivered else ()
            )
            job.discovery_rounds = 0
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
            job.discovery_rounds += not job.dependencies.issuperset(result.missing)
            if job.discovery_rounds > DISCOVERY_ROUNDS_MAX:
                self._record_failure(
                    job, f"the template still has unresolved dependencies after {DISCOVERY_ROUNDS_MAX} evaluations"
                )
            else:
                job.dependencies = job.dependencies.union(result.used)
            return
        job.dependencies, job.discovery_rounds = frozenset(result.used), 0
        if job.loaded_template.config.variable and b"\0" in result.output:
            self._record_failure(job, "an environment variable cannot contain a NUL character")
            return
        job.result = result
        job.burst = extend_burst(job.burst, self._runtime.clock.monotonic())

    def _list_deadlines(self) -> list[tuple[_TemplateJob, float]]:
        """Return when to deliver each complete result: to write its files, or pass its variable to the child process.

        Templates without `wait` share one debounce period, so that a certificate and its key are written together and
        their command runs once.
        """
        ready_jobs = [job for job in self._jobs if job.result is not None and not job.needs_evaluation]
        bursts = [job.burst for job in ready_jobs if job.burst is not None and job.loaded_template.config.wait is None]
        shared_burst = (
            Burst(min(burst.first_change_at for burst in bursts), max(burst.last_change_at for burst in bursts))
            if bursts
            else None
        )
        deadlines = []
        for job in ready_jobs:
            wait = job.loaded_template.config.wait
            if job.burst is None:
                deadlines.append((job, job.rewrite_at))
            elif wait is None or self._runtime.config.exit_after_auth:
                deadlines.append((job, (shared_burst or job.burst).compute_deadline(DEFAULT_WAIT)))
            else:
                deadlines.append((job, job.burst.compute_deadline(wait)))
        return deadlines

    async def _deliver(self, jobs: list[_TemplateJob]) -> None:
        changed_jobs = [job for job in jobs if await self._write(job)]
        for job in changed_jobs:
            self._runtime.metrics.increment("template.rendered")
            _log.info("template rendered", template=job.name)
            if job.loaded_template.config.command is not None:
                self._commands.submit(job.loaded_template.config.command, job.name)
        outputs = {job.name: job.delivered.output for job in self._jobs if job.delivered is not None}
        if jobs and self._on_env_rendered is not None and len(outputs) == len(self._jobs):
            self._on_env_rendered({name: os.fsdecode(output) for name, output in outputs.items()})

    def _warn_about_output(self, job: _TemplateJob, result: Result) -> None:
        for certificate in result.key_only_certificates:
            if not any(certificate in other.dependencies for other in self._jobs if other is not job):
                _log.warning(
                    "the private key from pkiCert matches no certificate of another template; "
                    "call pkiCert once, and write the second file with writeToFile",
                    template=job.name,
                )

    async def _write(self, job: _TemplateJob) -> bool:
        """Write a job's files, and return whether its output changed."""
        result, previous, config, runtime = job.result, job.delivered, job.loaded_template.config, self._runtime
        if result is None:
            return False
        job.burst = None
        try:
            # Write in a thread, because a slow disk must not delay the renewal of the token and the leases.
            is_changed = await asyncio.to_thread(
                write_outputs,
                config,
                result,
                runtime.config.default_perms,
                is_first_write=previous is None,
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
        job.rewrite_at = runtime.clock.monotonic() + runtime.config.template_config.static_secret_render_interval
        return is_changed or (bool(config.variable) and (previous is None or previous.output != result.output))

    def _record_missing_value(self, job: _TemplateJob, reason: str) -> None:
        """Record an error that Vault does not have. It must not stop an agent whose previous output is in use."""
        config = self._runtime.config
        if job.delivered is None and config.exit_after_auth and config.exec is None:
            raise AgentFailed(f"template {job.name}: {reason}")
        # Unlike `Path.is_file`, this returns False for any error.
        has_output = job.delivered is not None or os.path.isfile(job.loaded_template.config.destination)  # noqa: PTH113
        self._record_failure(job, reason, is_final=not has_output)

    def _record_failure(self, job: _TemplateJob, reason: str, *, is_final: bool = True) -> None:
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

    def _publish_state(self) -> None:
        for job in self._jobs:
            is_stale = bool(job.error) or any(self._store.is_failing(dependency) for dependency in job.dependencies)
            self._runtime.metrics.set_gauge("template.stale", int(is_stale), template=job.name)
        if all(job.delivered is not None for job in self._jobs):
            self.all_templates_delivered.set()
