"""A mypy plugin that checks the keywords of `msgspec.structs.replace`, whose stub accepts any keyword."""

from mypy.plugin import Plugin
from mypy.types import Instance, get_proper_type


def check_keywords(context):
    """Report each keyword that is not a field of the struct."""
    struct_type = get_proper_type(context.default_return_type)
    if isinstance(struct_type, Instance) and struct_type.type.fullname != "msgspec.Struct":
        for name in context.arg_names[-1]:
            if name is not None and struct_type.type.get(name) is None:
                context.api.fail(f'"{struct_type.type.name}" has no field "{name}"', context.context)
    return context.default_return_type


class StructReplacePlugin(Plugin):
    def get_function_hook(self, fullname):
        return check_keywords if fullname == "msgspec.structs.replace" else None


def plugin(_version):
    """Return the plugin's class. mypy calls this function."""
    return StructReplacePlugin
