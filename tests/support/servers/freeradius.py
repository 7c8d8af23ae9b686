"""A real FreeRADIUS server on loopback, with a few users in a file."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support.servers.debian import package
from support.servers.server import free_port, stop

SECRET = "s3cret shared ß"

CONFIGURATION = """
prefix = "{home}"
name = radiusd
libdir = "{libraries}"
pidfile = "{home}/pid"
logdir = "{home}"
log {{
  destination = stdout
}}
max_requests = 256
listen {{
  type = auth
  ipaddr = 127.0.0.1
  port = {port}
  virtual_server = default
}}
client here {{
  ipaddr = 127.0.0.1
  secret = "{secret}"
  require_message_authenticator = {requires_signature}
}}
modules {{
  files {{
    usersfile = "{home}/people"
  }}
  pap {{
  }}
}}
server default {{
  authorize {{
    files
    pap
  }}
  authenticate {{
    Auth-Type PAP {{
      pap
    }}
  }}
}}
"""

# Responses are signed only if configured; releases since July 2024 sign them by default.
PEOPLE = """
ann Cleartext-Password := "ann-pw"
    Message-Authenticator = 0x00

Zoë Cleartext-Password := "paß-wort, und zwar ein langes"
    Message-Authenticator = 0x00

old Cleartext-Password := "old-pw"

DEFAULT Auth-Type := Reject
    Message-Authenticator = 0x00
"""


@dataclass(frozen=True, slots=True)
class RADIUSServer:
    """A running server. Responses for the user `old` are not signed."""

    port: int
    secret: str = SECRET


@contextmanager
def running_freeradius(*, requires_signature: bool = True) -> Iterator[RADIUSServer]:
    """Run the server until the block exits. Skip the test if it is unavailable."""
    server = package("freeradius")
    with tempfile.TemporaryDirectory(prefix="freeradius-") as folder:
        home, port = Path(folder), free_port()
        text = CONFIGURATION.format(
            home=home,
            libraries=server.path("/usr/lib/freeradius"),
            port=port,
            secret=SECRET,
            requires_signature="yes" if requires_signature else "no",
        )
        (home / "radiusd.conf").write_text(text)
        (home / "dictionary").write_text(f"$INCLUDE {server.path('/usr/share/freeradius/dictionary')}\n")
        (home / "people").write_text(PEOPLE)
        process = subprocess.Popen(
            [server.path("/usr/sbin/freeradius"), "-f", "-l", "stdout", "-d", home, "-D", home],
            env=server.environment,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert process.stdout is not None
        try:
            log_lines: list[str] = []
            for line in process.stdout:
                log_lines.append(line)
                if "Ready to process requests" in line:
                    break
            else:
                raise AssertionError("freeradius ended:\n" + "".join(log_lines))
            yield RADIUSServer(port)
        finally:
            stop(process)
            process.stdout.close()
