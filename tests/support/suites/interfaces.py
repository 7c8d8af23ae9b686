"""List what a version offers to programs, as a mapping from each interface to its fields, flags or members.

`python interfaces.py` prints the list without the routes. It also runs inside earlier releases, so it may import only
names that all of them have.
"""

import inspect
import io
import re
from annotationlib import Format
from importlib import import_module
from importlib.util import find_spec

SDK = "strongroom_node.sdk.api"
CONSTRUCTED_BY_SERVER = {
    *("Intent", "Mount", "MountContext", "Request", "StorageView", "SystemView", "Transaction", "WebResponse"),
}
"""Plugins receive these objects and do not construct them, so their constructors may change."""


def list_routes(openapi):
    """List the operations of an OpenAPI document with their parameters and request fields."""
    routes = {}
    for path, item in openapi["paths"].items():
        for method in item.keys() & {"get", "post", "put", "patch", "delete"}:
            names = {parameter["name"] for parameter in item[method].get("parameters", ())}
            for content in item[method].get("requestBody", {}).get("content", {}).values():
                schema = content.get("schema", {})
                if "$ref" in schema:
                    schema = openapi["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
                names.update(schema.get("properties", ()))
            routes[f"route {path} {method}"] = names
    return routes


def list_commands(*words):
    """List a command and its subcommands with their flags, from the help texts."""
    from strongroom_node.cli.main import run
    from strongroom_node.cli.streams import Streams

    output = io.StringIO()
    run([*words, "-h"], {}, Streams(io.BytesIO(), output, output))
    text = output.getvalue()
    commands = {" ".join(["command", *words]): set(re.findall(r"(?m)^  (-[a-z][a-z0-9-]*)", text))}
    if heading := re.search(r"(?m)^(Subcommands|Common commands):", text):
        for name in re.findall(r"(?m)^    ([a-z][a-z0-9-]*)  +\S", text[heading.end() :]):
            commands |= list_commands(*words, name)
    return commands


def list_parameters(function):
    try:
        parameters = inspect.signature(function, annotation_format=Format.STRING).parameters
        return [name for name in parameters if name not in {"self", "cls"}]
    except TypeError, ValueError:  # not callable, or implemented in C
        return []


def list_members(name, value):
    """List the `(parameter)`s, `member`s and `method(parameter)`s of a public name."""
    members = set() if name in CONSTRUCTED_BY_SERVER else {f"({parameter})" for parameter in list_parameters(value)}
    for cls in getattr(value, "__mro__", ()):
        if cls.__module__.startswith("strongroom_"):
            for member_name in (member_name for member_name in vars(cls) if not member_name.startswith("_")):
                members.add(member_name)
                if inspect.isfunction(member := getattr(cls, member_name, None)):
                    members.update(f"{member_name}({parameter})" for parameter in list_parameters(member))
    return members


def list_local_interfaces():
    """List the commands, the top-level settings, the SDK and the client's names. None of them needs a server."""
    from strongroom_node.config.schema import SCALARS

    interfaces = {**list_commands(), "settings": set(SCALARS)}
    if find_spec(SDK) is not None:  # the first releases have neither this module nor a client package
        api = import_module(SDK)
        interfaces |= {f"sdk {name}": list_members(name, getattr(api, name)) for name in api.__all__}
        interfaces["client"] = set(import_module("strongroom_client").__all__)
    return interfaces


def format_interfaces(interfaces):
    return "".join(" ".join([f"{name}:", *sorted(members)]) + "\n" for name, members in sorted(interfaces.items()))


def parse_interfaces(text):
    lines = (f"{line} ".partition(": ") for line in text.splitlines())
    return {name: set(members.split()) for name, _, members in lines}


if __name__ == "__main__":
    print(format_interfaces(list_local_interfaces()), end="")
