"""A mount's access to external keys, as its engine has it."""


def get_external_keys(node, mount):
    components = node.core.components
    return components.router.get_route(components.mounts.get(f"{mount}/")).engine.system.external_keys
