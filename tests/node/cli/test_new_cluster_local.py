"""Real servers form a cluster from the files and the printed commands of `operator new-cluster -local`."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from functools import partial

import pytest
from support.harness.polling import wait_for
from support.servers.server import BINARY, START_SECONDS_MAX, clean_environment, stop


@pytest.mark.integration
@pytest.mark.skipif(sys.platform != "linux", reason="other systems have only one loopback address")
def test_printed_commands_start_join_and_unseal_the_nodes(strongroom, tmp_path):
    # The ports are fixed, so concurrent test runs need their own addresses.
    hosts = [f"127.{os.getpid() // 256 % 255 + 1}.{os.getpid() % 256}.{number}" for number in (11, 12)]
    output = strongroom("operator", "new-cluster", "-local", f"-out={tmp_path}/out", *hosts).out
    commands = [shlex.split(line) for line in re.findall(r"(?m)^ {5}\w+ (.+?)(?: &)?$", output)]
    exports, initialize, *unseal_commands, log_in, list_peers = commands[len(hosts) :]
    run = partial(strongroom, VAULT_TOKEN="", **dict(word.split("=", 1) for word in exports))

    def wait_for_code(code, *words):
        wait_for(lambda: run(*words).code == code, lambda: run(*words).err, START_SECONDS_MAX)

    with ExitStack() as stack:
        for words in commands[: len(hosts)]:
            stack.callback(stop, subprocess.Popen([BINARY, *words], env=clean_environment(tmp_path)))
        wait_for_code(2, "status")
        *keys, token = re.findall(r"(?m)^(?:Unseal Key \d|Initial Root Token): (.+)", run(*initialize).out)
        for words in unseal_commands:
            for key in keys[:3]:
                wait_for_code(0, *words, key)
            wait_for_code(0, "status", words[-1])
        assert run(*log_in, token).code == 0
        assert re.findall(r"(\S+):8201", run(*list_peers).out) == hosts
        audit_file = tmp_path / "out" / hosts[0] / "logs/audit.log"
        wait_for(lambda: "sys/storage/raft/configuration" in audit_file.read_text())
