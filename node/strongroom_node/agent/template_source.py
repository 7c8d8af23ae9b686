"""Reads and parses the templates of a configuration."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from strongroom_node.agent.config.schema import AgentConfig, TemplateConfig
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.template import Options, Template, TemplateError, parse_template

SOURCE_BYTES_MAX: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class LoadedTemplate:
    """A parsed template. Two are equal if their settings and their text are."""

    config: TemplateConfig
    source: bytes = field(repr=False)
    template: Template = field(compare=False)


def load_templates(config: AgentConfig) -> tuple[list[LoadedTemplate], list[str]]:
    """Return the templates that parse, and an error with file and line for each of the others."""
    templates, errors = [], []
    for block in (*config.templates, *config.env_templates):
        try:
            templates.append(_load_template(block))
        except OSError as error:
            errors.append(f"{block.place}: cannot read the template: {describe_error(error)}")
        except TemplateError as error:
            errors.append(locate_error(block, error))
    return templates, errors


def _load_template(config: TemplateConfig) -> LoadedTemplate:
    if config.contents is None:
        with Path(config.source).open("rb") as file:
            source = file.read(SOURCE_BYTES_MAX + 1)  # the parser rejects the extra byte
    else:
        source = config.contents.encode(errors="replace")
    options = Options(
        name=config.source,
        destination=config.destination,
        left_delimiter=config.left_delimiter,
        right_delimiter=config.right_delimiter,
        error_on_missing_key=config.error_on_missing_key,
        function_denylist=config.function_denylist,
        sandbox_path=config.sandbox_path,
    )
    return LoadedTemplate(config, source, parse_template(source, options))


def locate_error(config: TemplateConfig, error: TemplateError) -> str:
    """Describe a template's error with the file and line at which to correct it."""
    start = config.contents_place
    if config.source or start.position is None:
        return str(error)
    line = start.position.line + (max(error.line, 1) - 1 if config.is_heredoc else 0)
    return f"{start.source}:{line}: {error}"
