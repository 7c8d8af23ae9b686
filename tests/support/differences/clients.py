"""Probes of the CLI and the agent. Each server is used with its own product's program."""

import shlex
import subprocess
import tempfile
from pathlib import Path

from support.differences.probe import probe
from support.samples.template_corpus import Case
from support.servers.conda import find_program
from support.servers.server import BINARY, START_SECONDS_MAX, clean_environment
from support.suites.template_runs import BAO, run_agent

from strongroom_node.differences import clients

MISTYPED_FLAGS = {"unknown": "-wrap_ttl=60s", "typographic": "\u2013wrap-ttl=60s", "no dash": "wrap-ttl=60s"}
BLANK_INPUTS = {
    "value": "write cubbyhole/cli a=-",
    "policy": "policy write blank -",
    "argument": "write sys/tools/random ''",
}
REPEATED_KEYS = {
    "json": ("write cubbyhole/cli -", '{"a": "1", "a": "2"}'),
    "flag": ("token create -metadata=a=1 -metadata=a=2", ""),
    "argument and file": ("write cubbyhole/cli a=2 -", '{"a": "1"}'),
    "file and argument": ("kv put cubbyhole/cli - a=2", '{"a": "1"}'),
}


def find_client(server):
    if "+strongroom" in server.call("GET", "sys/health")["version"]:  # after a takeover, `product` names the source
        return BINARY
    return BAO if server.product == "openbao" else find_program("vault", "vault")


def run_cli(server, home, line, stdin="", **variables):
    variables = {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token, **variables}
    return subprocess.run(
        [find_client(server), *shlex.split(line)],
        input=stdin.encode(),
        env=clean_environment(home, variables),
        capture_output=True,
        timeout=START_SECONDS_MAX,
        check=False,
    )


def observe_command(source, line, stdin=""):
    return lambda server: {0: "Accepted", 1: "Rejected"}[run_cli(server, source.directory, line, stdin).returncode]


@probe(clients.MISTYPED_FLAG, cases=MISTYPED_FLAGS)
def prepare_mistyped_flag(source, name):
    return observe_command(source, f"write cubbyhole/cli a=b {MISTYPED_FLAGS[name]}")


@probe(clients.BLANK_INPUT, cases=BLANK_INPUTS)
def prepare_blank_input(source, name):
    return observe_command(source, BLANK_INPUTS[name], "\n")


@probe(clients.SPLIT_BASE64)
def prepare_split_base64(source):
    return observe_command(source, f"write cubbyhole/cli a={'xY' * 38} xYxYxYxYxQ==")


@probe(clients.REPEATED_KEY, cases=REPEATED_KEYS)
def prepare_repeated_key(source, name):
    return observe_command(source, *REPEATED_KEYS[name])


@probe(clients.RESTRICTION_WITHOUT_PREFIX)
def prepare_restriction_without_prefix(source):
    source.post("sys/mounts/unprefixed", type="kv", options={"version": "2"})
    return observe_command(source, "policy write unprefixed -", 'path "unprefixed/a/*" { capabilities = ["deny"] }')


@probe(clients.TOKEN_HELPER_ADDRESS)
def prepare_token_helper_address(source):
    def observe(server):
        home = Path(tempfile.mkdtemp(dir=source.directory))
        (home / "helper").write_text(f'#!/bin/sh\nprintf %s "${{BAO_ADDR:-$VAULT_ADDR}}" > {home}/address\n')
        (home / "helper").chmod(0o755)
        (home / "config").write_text(f'token_helper = "{home}/helper"')
        variables = {"VAULT_ADDR": f"{server.address}/other", "VAULT_TOKEN": "", "VAULT_CONFIG_PATH": f"{home}/config"}
        run_cli(server, home, f"token lookup -address={server.address}", **variables)
        outcomes = {server.address: "From the flag", variables["VAULT_ADDR"]: "From the environment"}
        return outcomes[(home / "address").read_text()]

    return observe


@probe(clients.MISSING_TEMPLATE_KEY)
def prepare_missing_template_key(_source):
    def observe(server):
        case = Case("a", '{{ with secret "auth/token/lookup-self" }}{{ .Data.password }}{{ end }}')
        run = run_agent(find_client(server), server, [case])
        return "Fails" if run.error else f"Prints `{run.files['out/a'].contents.decode()}`"

    return observe


@probe(clients.TEMPLATE_FILE_MODE)
def prepare_template_file_mode(_source):
    def observe(server):
        run = run_agent(find_client(server), server, [Case("a", "text")], default_perms="")
        return f"{run.files['out/a'].mode:04o}"

    return observe
