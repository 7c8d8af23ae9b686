"""Check the file of `-seal-config`, whose text becomes part of each node's configuration."""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from strongroom_node import hcl
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.directory import decode_text
lazy from strongroom_node.config.report import ConfigInvalid
lazy from strongroom_node.config.sources import ConfigSource


class SealStanzas(NamedTuple):
    """The text of a seal's file. It may hold credentials."""

    text: str = ""
    is_auto_unseal: bool = False

    def __repr__(self) -> str:
        """Omit the text."""
        return "<seal stanzas>"


def parse_seal_config(content: bytes, name: str, server_template: str) -> SealStanzas:
    """Check that a file has only valid seals. Raises UsageFailed."""
    text = decode_text(content, name)
    try:
        tree = hcl.parse(text, has_secrets=True)
        types = {block.labels[0].lower() if block.labels else "" for block in hcl.blocks(tree, "seal")}
    except hcl.HCLError as error:
        raise UsageFailed(f"{name}: {error}") from None
    has_other_settings = any(item.name not in {"seal", "enable_multiseal"} for item in tree.items)
    if not types or has_other_settings or text.lstrip().startswith("{"):
        raise UsageFailed(f"{name} must be HCL with one or more seal stanzas, and no setting but enable_multiseal")
    _check_like_server(name, tree, server_template)
    return SealStanzas(text.rstrip() + "\n", is_auto_unseal=types != {"shamir"})


def join_stanzas(parts: Sequence[str]) -> str:
    """Join the parts of a node's configuration. Raises UsageFailed if the result lacks a stanza of any part."""
    text = "\n".join(parts)
    with suppress(hcl.HCLError):
        if len(hcl.parse(text).items) == sum(len(hcl.parse(part).items) for part in parts):
            return text
    raise UsageFailed("the seal's file cannot be appended to server.hcl; it must consist of complete HCL stanzas")


def _check_like_server(name: str, tree: hcl.ObjectValue, server_template: str) -> None:
    try:
        from strongroom_node.config.load import merge_sources
    except ImportError:  # a laptop lacks the server; install.sh checks the configuration on the node
        return
    sources = [ConfigSource("server.hcl", hcl.parse(server_template)), ConfigSource(name, tree)]
    try:
        notices = merge_sources(sources, {}).notices
    except ConfigInvalid as error:
        raise UsageFailed(str(error)) from None
    if problems := [str(notice) for notice in notices if f"{name}:" in str(notice)]:
        raise UsageFailed("; ".join(problems))
