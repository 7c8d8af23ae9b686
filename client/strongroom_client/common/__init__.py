"""Building blocks that the client and the node share. They import only the standard library."""
