"""Decoding of `auto_auth`, with its method and sinks."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from strongroom_client.common.variable_names import describe_variable
from strongroom_node.agent.config.blocks import decode_fields, drop_items, find_block, list_blocks, read_type
from strongroom_node.agent.config.methods import METHODS, REPLACEMENTS, explain_unsupported
from strongroom_node.agent.config.schema import AutoAuthConfig, MethodConfig, SinkConfig, SinkFile
from strongroom_node.config.decode import SettingReaders, build_dataclass_readers, decode_block
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import Block, HCLError, ObjectValue

_LOGIN_SETTINGS: Final = ("mount_path", "namespace", "wrap_ttl")
"""The settings of a method without which it would log in elsewhere, or expose its token."""


def decode_auto_auth(block: Block, collector: NoticeCollector, environ: Mapping[str, str]) -> AutoAuthConfig:
    """Decode the `auto_auth` block. Raises HCLError."""
    fields = decode_fields(AutoAuthConfig, block.body, collector, ("method", "sink", "sinks"))
    method_block = find_block(block.body, "method", labels=1)
    if method_block is None:
        raise HCLError(block.position, 'auto_auth requires a "method" block')
    method = _decode_method(method_block, collector)
    method_readers = build_dataclass_readers(MethodConfig)
    for other_block in (block, *list_blocks(method_block.body, "config")):
        _reject_misplaced(
            other_block,
            {name: method_readers[name] for name in _LOGIN_SETTINGS},
            method,
            "the method block, outside config",
        )
    sinks = tuple(_decode_sink(sink, collector, environ) for sink in _list_sinks(block.body))
    if method.wrap_ttl and len(sinks) != 1:
        raise HCLError(method_block.position, "a method with wrap_ttl requires exactly one sink")
    if method.wrap_ttl and sinks[0].wrap_ttl:
        raise HCLError(method_block.position, "wrap_ttl cannot be set on both the method and the sink")
    return AutoAuthConfig(method=method, sinks=sinks, **fields)


def _reject_misplaced(block: Block, readers: SettingReaders, config: object, place: str) -> None:
    """Raise HCLError if a block has a setting of another block, with a value that `config` does not have anyway.

    Vault ignores such a setting silently.
    """
    for item in block.body.items:
        name = "mode" if item.name.lower() == "perms" else item.name.lower()  # `perms` is a template's name for it
        if name in readers:
            field_name, read = readers[name]
            effective_value = config[field_name] if isinstance(config, dict) else getattr(config, field_name)
            if str(read(item.name, item.value)).strip("/") != str(effective_value).strip("/"):
                raise HCLError(item.position, f"{item.name} has no effect here", f"write {name} in {place}")


def _list_sinks(body: ObjectValue) -> list[Block]:
    """List the sinks. Vault's JSON examples also use `"sinks": [{"sink": {...}}]` and `"sinks": [{...}]`."""
    sinks = list_blocks(body, "sink", labels=1)
    for entry in list_blocks(body, "sinks"):
        sinks += list_blocks(entry.body, "sink", labels=1) or [entry]
    return sinks


def _decode_method(block: Block, collector: NoticeCollector) -> MethodConfig:
    fields = decode_fields(MethodConfig, block.body, collector, ("config",))
    method_type = read_type(block, fields, "method")
    if method_type not in METHODS:
        raise HCLError(block.position, explain_unsupported(method_type))
    method = MethodConfig(**fields)
    method = replace(
        method,
        type=method_type,
        mount_path=method.mount_path.strip("/") or f"auth/{method_type}",
        min_backoff=method.min_backoff or MethodConfig().min_backoff,
        max_backoff=method.max_backoff or MethodConfig().max_backoff,
        settings=_decode_method_settings(method_type, block, collector),
        location=collector.locate(block.position),
    )
    if method.min_backoff > method.max_backoff:
        raise HCLError(block.position, "min_backoff cannot be greater than max_backoff")
    if method.wrap_ttl and method_type == "token_file":
        raise HCLError(block.position, "the token_file method does not log in; set wrap_ttl on the sink instead")
    return method


def _decode_method_settings(method_type: str, block: Block, collector: NoticeCollector) -> dict[str, Any]:
    method_settings = METHODS[method_type]
    readers = {name: (name, setting.read) for name, setting in method_settings.items()}
    settings = {name: setting.default for name, setting in method_settings.items()}
    for config in list_blocks(block.body, "config"):
        settings |= decode_block(readers, config.body, collector)
    config_readers = {name: reader for name, reader in readers.items() if name != "type"}  # both blocks have a type
    _reject_misplaced(block, config_readers, settings, "the method's config block")
    for name, setting in method_settings.items():
        is_ignored = setting.description is None
        if is_ignored and settings[name]:
            collector.warn(f"{name} has no effect in this version", block.position, REPLACEMENTS.get(name, ""))
        if setting.is_required and not settings[name]:
            raise HCLError(block.position, f'auth method "{method_type}" requires "{name}" in its config block')
    if method_type == "aws" and settings["type"] != "iam":
        raise HCLError(block.position, 'auth method "aws" supports only type = "iam"')
    if method_type == "cert" and bool(settings["client_cert"]) != bool(settings["client_key"]):
        raise HCLError(block.position, "client_cert and client_key must be specified together")
    return settings


def _decode_sink(block: Block, collector: NoticeCollector, environ: Mapping[str, str]) -> SinkConfig:
    fields = decode_fields(SinkConfig, block.body, collector, ("config",))
    fields["type"] = read_type(block, fields, "sink")
    file_fields: dict[str, Any] = {}
    for config in list_blocks(block.body, "config"):
        file_fields |= decode_fields(SinkFile, config.body, collector)
    sink = SinkConfig(**fields, file=SinkFile(**file_fields), location=collector.locate(block.position))
    if sink.aad_env_var:
        sink = replace(sink, aad=environ.get(sink.aad_env_var, ""))
        if not sink.aad:
            collector.warn(f"aad_env_var names {describe_variable(sink.aad_env_var)}, which is not set", block.position)
    file_readers = build_dataclass_readers(SinkFile)
    sink_readers = {name: reader for name, reader in build_dataclass_readers(SinkConfig).items() if name != "type"}
    _reject_misplaced(block, file_readers, sink.file, "the sink's config block")
    for config in list_blocks(block.body, "config"):
        _reject_misplaced(config, sink_readers, sink, "the sink block, outside config")
        _reject_misplaced(
            config._replace(body=drop_items(config.body, file_readers)),
            file_readers,
            sink.file,
            "the sink's config block",
        )
    checks = (
        (sink.type == "file", 'unknown sink type; use "file"'),
        (sink.file.path, 'a file sink requires "path" in its config block'),
        (sink.dh_type in ("", "curve25519"), 'dh_type must be "curve25519"'),
        (bool(sink.dh_type) == bool(sink.dh_path), "dh_type and dh_path must be specified together"),
        (sink.dh_type or not (sink.aad or sink.derive_key), "aad and derive_key require dh_type"),
    )
    for is_valid, reason in checks:
        if not is_valid:
            raise HCLError(block.position, reason)
    return sink
