"""A mypy plugin for two checks that need types.

It checks the keywords of `msgspec.structs.replace`, whose stub accepts any keyword. It also rejects the methods of
`Path` that report an error as an absence, which ruff cannot see on an instance.
"""

from mypy.plugin import Plugin
from mypy.types import Instance, get_proper_type

ERROR_HIDING_METHODS = {
    f"pathlib.{class_name}.{name}"
    for class_name in ("Path", "PosixPath")
    for name in (
        *("exists", "is_file", "is_dir", "is_symlink", "is_socket", "is_fifo", "is_mount", "is_junction"),
        *("is_block_device", "is_char_device", "glob", "rglob", "walk"),
    )
}
MESSAGE = "This method reports an error as an absence: use strongroom_client.common.paths"


def reject_call(context):
    context.api.fail(MESSAGE, context.context)
    return context.default_return_type


def reject_reference(context):
    context.api.fail(MESSAGE, context.context)
    return context.default_attr_type


def check_keywords(context):
    """Report each keyword that is not a field of the struct."""
    struct_type = get_proper_type(context.default_return_type)
    if isinstance(struct_type, Instance) and struct_type.type.fullname != "msgspec.Struct":
        for name in context.arg_names[-1]:
            if name is not None and struct_type.type.get(name) is None:
                context.api.fail(f'"{struct_type.type.name}" has no field "{name}"', context.context)
    return context.default_return_type


class ProjectPlugin(Plugin):
    def get_function_hook(self, fullname):
        return check_keywords if fullname == "msgspec.structs.replace" else None

    def get_method_hook(self, fullname):
        return reject_call if fullname in ERROR_HIDING_METHODS else None

    def get_class_attribute_hook(self, fullname):
        return reject_reference if fullname in ERROR_HIDING_METHODS else None


def plugin(_version):
    """Return the plugin's class. mypy calls this function."""
    return ProjectPlugin
