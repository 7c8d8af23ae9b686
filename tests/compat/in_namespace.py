"""Start the conformance runner so that it sends every request to the namespace `a/b`.

Usage: in_namespace.py {header,path} RUNNER check --addr ADDRESS --token TOKEN [the runner's other options]
"""

import importlib.util
import sys

NAMESPACE = "a/b"
SETUP = (
    *({"do": f"POST {path}"} for path in ("sys/namespaces/a", "a/sys/namespaces/b")),
    *({"do": f"POST sys/namespaces/{name}"} for name in ("x", "y")),
    {"do": f"POST {NAMESPACE}/sys/mounts/secret", "body": {"type": "kv-v2", "description": "key/value secret storage"}},
)
NODE_PATHS = ("sys/health", "sys/init", "sys/leader", "sys/seal-status")
"""These describe the node. They ignore the header, and do not exist below a namespace's path."""
EVICTING = tuple({"do": f"GET {name}/sys/policies/acl/default"} for name in ("x", "y"))


def address_step(step: dict, addressing: str) -> dict:
    """Return a step that goes to the namespace."""
    method, _, path = step["do"].partition(" ")
    is_outside_api = path.startswith("/") and not path.startswith("/v1/")
    if addressing == "header" or is_outside_api or path.startswith(NODE_PATHS):
        return {**step, "headers": {**step.get("headers", {}), "X-Vault-Namespace": NAMESPACE}}
    return {**step, "do": f"{method} {NAMESPACE}/{path.removeprefix('/v1/')}"}


def main() -> int:
    addressing, sys.argv = sys.argv[1], sys.argv[2:]
    specification = importlib.util.spec_from_file_location("runner", sys.argv[0])
    runner = importlib.util.module_from_spec(specification)
    specification.loader.exec_module(runner)
    address, token = (sys.argv[sys.argv.index(option) + 1] for option in ("--addr", "--token"))
    send = runner.send

    def send_as_root(steps: tuple[dict, ...]) -> None:
        for step in steps:
            response = send(address, step, {"root": token})
            assert response["status"] < 300, response

    def send_to_namespace(address: str, step: dict, names: dict) -> dict:
        send_as_root(EVICTING)
        return send(address, address_step(step, addressing), names)

    send_as_root(SETUP)
    runner.send = send_to_namespace
    return runner.main()


if __name__ == "__main__":
    sys.exit(main())
