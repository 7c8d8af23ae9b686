"""Parse `key=value` settings whose credentials must stay off the command line."""

from collections.abc import Container, Sequence

from strongroom_client.decoding import decode_document
from strongroom_client.response import Body
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.streams import read_file


def parse_settings(context: Context, arguments: Sequence[str], credential_fields: Container[str]) -> Body:
    """Parse like `parse_data`, but read a credential only from a file, standard input or a prompt."""
    if sum(argument == "-" or argument.endswith("=-") for argument in arguments) > 1:
        raise UsageFailed("Standard input can be read only once; use KEY=@FILE for the other values")
    pairs = [argument.partition("=") for argument in arguments]
    credentials = {
        key: _read_credential(context, key, value)
        for key, equals, value in pairs
        if equals and key in credential_fields
    }
    other_arguments = [argument for argument in arguments if argument.partition("=")[0] not in credentials]
    return parse_data(other_arguments, context.streams) | credentials


def _read_credential(context: Context, key: str, source: str) -> str:
    """Read a credential from a file, standard input or a prompt. Raises UsageFailed.

    An empty `source` returns "", which removes the stored credential.
    """
    streams = context.streams
    if not source:
        return ""
    if source == "-":
        can_prompt = streams.stdin.isatty() and not context.flags.get_bool("non-interactive")
        value = streams.prompt_hidden(f"{key} (will be hidden): ") if can_prompt else streams.read_text()
    elif source.startswith("@"):
        try:
            value = decode_document(read_file(source[1:]), source[1:])
        except ValueError as error:
            raise UsageFailed(f"Error reading {key}: {error}") from error
    else:
        raise UsageFailed(
            f"Other users can see {key} in the process list. Use {key}=@FILE, or {key}=- for standard input"
        )
    if not value.strip():
        raise UsageFailed(f"{key} is empty. To use the node's own identity, pass {key}= without a value")
    return value.strip()
