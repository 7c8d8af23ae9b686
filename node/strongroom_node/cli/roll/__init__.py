"""The parts of `operator roll`: the members, the decisions, the requests and the program."""
