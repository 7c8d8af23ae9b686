"""The HTTP/1.1 wire protocol: parsers and the state machine of a connection. No I/O."""
