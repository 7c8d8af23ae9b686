"""Parts of the node that its layers and built-in extensions share. Plugins do not need them."""
