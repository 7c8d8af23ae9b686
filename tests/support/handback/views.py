"""The storage of a mount, for records that the API writes only with an external system."""


def open_mount_view(node, path):
    return node.core.components.router.find(path).engine.view
