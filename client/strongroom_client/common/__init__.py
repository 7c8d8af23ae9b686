"""Building blocks that the client and the server share. They import only the standard library."""
