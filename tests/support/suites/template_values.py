"""Evaluates the agent's templates in this process, against fixed secrets."""

import json

from support.samples.template_corpus import APP, ENVIRONMENT, TYPES

from strongroom_node.agent.template import (
    EvaluationInputs,
    SecretRead,
    TemplateError,
    TemplateOptions,
    parse_secret,
    parse_template,
)

INPUTS = EvaluationInputs(ENVIRONMENT, 1_767_409_445.25, lambda bound: bound - 1)  # 2026-01-03 03:04:05 UTC


def build_secret(**data):
    return parse_secret(json.dumps({"data": data}).encode())


VALUES = {
    SecretRead("v1/app"): build_secret(**APP),
    SecretRead("v1/types"): build_secret(**TYPES),
    SecretRead("secret/app"): build_secret(data=APP, metadata={"version": 2}),
}


def render(text: str, values=VALUES, **options) -> bytes:
    """Render a template whose dependencies all have values. Raises TemplateError."""
    result = parse_template(text, TemplateOptions(**options)).evaluate(values, INPUTS)
    assert not result.missing
    return result.output


def render_or_fail(text: str, values=VALUES, **options) -> bytes | TemplateError:
    """Return the output, which is empty if a dependency is missing, or the error."""
    try:
        return parse_template(text, TemplateOptions(**options)).evaluate(values, INPUTS).output
    except TemplateError as error:
        return error
