"""The agent's templates: Go's template language with the functions of Vault's agent.

    template = parse_template('{{ with secret "secret/app" }}{{ .Data.data.password }}{{ end }}')
    result = template.evaluate(values, EvaluationInputs(os.environ, time.time(), secrets.randbelow))

Evaluation is pure. While `result.missing` is not empty, fetch those dependencies into `values` and evaluate again.
"""

from strongroom_node.agent.template.dependencies import (
    Dependency,
    FileContents,
    FileWrite,
    HostAddress,
    LocalDependency,
    PKICertificate,
    PluginOutput,
    SecretList,
    SecretRead,
    SecretWrite,
)
from strongroom_node.agent.template.evaluation import Result, Template, parse_template
from strongroom_node.agent.template.inputs import DependencyValue, EvaluationInputs, TemplateOptions
from strongroom_node.agent.template.responses import PEMBundle, Secret, parse_secret
from strongroom_node.gotemplate import MissingValueError, TemplateError

__all__ = [
    "Dependency",
    "DependencyValue",
    "EvaluationInputs",
    "FileContents",
    "FileWrite",
    "HostAddress",
    "LocalDependency",
    "MissingValueError",
    "PEMBundle",
    "PKICertificate",
    "PluginOutput",
    "Result",
    "Secret",
    "SecretList",
    "SecretRead",
    "SecretWrite",
    "Template",
    "TemplateError",
    "TemplateOptions",
    "parse_secret",
    "parse_template",
]
