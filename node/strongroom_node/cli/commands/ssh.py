"""`ssh`: obtain a signed certificate or a one-time password, and run the local `ssh` with it."""

import getpass
import os
import socket
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_client.response import Response
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import OUTPUT, Flag
from strongroom_node.cli.output import print_secret
from strongroom_node.cli.streams import read_file

DEFAULT_KEY_FILES: Final = ("id_rsa", "id_ed25519", "id_ecdsa")
"""Default key files in `~/.ssh`, in order of preference. Vault's CLI tries only `id_rsa`."""
_PERMITTED_SSH_FEATURES: Final = ("agent-forwarding", "port-forwarding", "pty", "user-rc", "X11-forwarding")


def _run_ssh(context: Context) -> int:
    target, *options = context.arguments
    user, _, host = target.rpartition("@")
    try:
        user = user or getpass.getuser()
    except OSError:
        raise UsageFailed(f"the local user has no name to log in with: use USER@{host}") from None
    if host.startswith("-") or user.startswith("-"):
        raise UsageFailed(f"{target} is not a host, such as ubuntu@10.0.0.5; put ssh options after the host")
    match context.flags.get_string("mode").lower():
        case "ca":
            return _connect_with_certificate(context, user, host, options)
        case "otp":
            return _connect_with_otp(context, user, host, options)
        case mode:
            raise UsageFailed(
                f'-mode must be "ca" or "otp"{f", not {mode}" if mode else ""}, and match the key_type of the role'
            )


def _get_mount_point(context: Context) -> str:
    return context.flags.get_string("mount-point").strip("/")


# --- CA mode: a certificate for the user's key


def _connect_with_certificate(context: Context, user: str, host: str, options: Sequence[str]) -> int:
    role = context.flags.get_string("role")
    if not role:
        raise UsageFailed("-role is required to sign a key")
    private_key_path, public_key_path = _find_key_files(context)
    try:
        key = read_file(public_key_path).decode()
    except ValueError as error:
        raise UsageFailed(f"Error reading the public key: {error}") from error
    body = {
        "public_key": key,
        "valid_principals": context.flags.get_string("valid-principals") or user,
        "cert_type": "user",
        "extensions": {f"permit-{name}": "" for name in _PERMITTED_SSH_FEATURES},
    }
    response = context.call(f"Error signing {public_key_path}", "PUT", f"{_get_mount_point(context)}/sign/{role}", body)
    if context.flags.get_bool("no-exec"):
        return print_secret(context, response.envelope())
    with tempfile.TemporaryDirectory(prefix="strongroom-ssh-") as directory:
        certificate = _write_file(directory, "certificate", _get_field(response, "signed_key"))
        known_hosts = context.flags.get_string("user-known-hosts-file")
        strict_checking = context.flags.get_string("strict-host-key-checking")
        if host_ca_mount := context.flags.get_string("host-key-mount-point").strip("/"):
            ca_response = context.call("Error reading the host CA", "GET", f"{host_ca_mount}/config/ca")
            hostnames = context.flags.get_string("host-key-hostnames")
            known_hosts = _write_file(
                directory, "known_hosts", f"@cert-authority {hostnames} {_get_field(ca_response, 'public_key')}"
            )
            strict_checking = "yes"
        identity_options = [
            "-i",
            private_key_path,
            "-o",
            f"CertificateFile={certificate}",
            *_build_host_key_options(known_hosts, strict_checking),
        ]
        return _run_program([context.flags.get_string("ssh-executable"), *identity_options, f"{user}@{host}", *options])


def _find_key_files(context: Context) -> tuple[str, str]:
    """Return the private and public key paths from the flags, or else those of the first default key that exists."""
    directory = os.path.join(context.home, ".ssh")  # noqa: PTH118  -- pathlib costs 5 ms
    paths = [os.path.join(directory, name) for name in DEFAULT_KEY_FILES]  # noqa: PTH118
    default_path = next((path for path in paths if path_exists(f"{path}.pub", on_error=False)), paths[0])
    public_key_path = context.flags.get_string("public-key-path") or f"{default_path}.pub"
    return context.flags.get_string("private-key-path") or public_key_path.removesuffix(".pub"), public_key_path


def _write_file(directory: str, name: str, text: str) -> str:
    path = os.path.join(directory, name)  # noqa: PTH118  -- pathlib costs 5 ms
    with open(path, "w", encoding="utf-8") as file:  # noqa: PTH123
        file.write(text.rstrip("\n") + "\n")
    return path


# --- OTP mode: a one-time password that the host verifies with the server


def _connect_with_otp(context: Context, user: str, host: str, options: Sequence[str]) -> int:
    address = _resolve_host(host)
    role = context.flags.get_string("role") or _lookup_role(context, address)
    body = {"username": user, "ip": address}
    response = context.call(
        "Error generating a one-time password", "PUT", f"{_get_mount_point(context)}/creds/{role}", body
    )
    if context.flags.get_bool("no-exec"):
        return print_secret(context, response.envelope())
    password = _get_field(response, "key")
    host_key_options = _build_host_key_options(
        context.flags.get_string("user-known-hosts-file"), context.flags.get_string("strict-host-key-checking")
    )
    command = [context.flags.get_string("ssh-executable"), *host_key_options, f"{user}@{host}", *options]
    import shutil

    sshpass = shutil.which("sshpass", path=context.environment.get("PATH"))
    if sshpass is None:
        context.streams.print_stderr(
            "Enter this password at the ssh prompt, or install sshpass to have it entered for you."
        )
        context.streams.print_stderr(password)
        return _run_program(command)
    with _open_secret_pipe(password) as read_fd:
        return _run_program([sshpass, f"-d{read_fd}", *command], (read_fd,))


def _resolve_host(host: str) -> str:
    try:
        return str(socket.getaddrinfo(host.strip("[]"), None)[0][4][0])
    except OSError as error:
        raise CommandFailed(f"{host} cannot be resolved: {error.strerror}") from error


def _lookup_role(context: Context, address: str) -> str:
    """Return the only role that matches an IP address. Raises UsageFailed if there are none or several."""
    response = context.call(
        "Error looking for a role", "PUT", f"{_get_mount_point(context)}/lookup", {"ip": address}
    ).data()
    roles = [str(name) for name in response.get("roles") or ()]
    if len(roles) != 1:
        message = f"several roles match {address}: {', '.join(roles)}" if roles else f"no role matches {address}"
        raise UsageFailed(f"{message}. Specify one with -role")
    return roles[0]


@contextmanager
def _open_secret_pipe(text: str) -> Iterator[int]:
    """Yield the read end of a pipe that passes a secret to a child process.

    A command-line argument would be visible to all users of this host.
    """
    read_fd, write_fd = os.pipe()
    try:
        with open(write_fd, "w", encoding="utf-8") as file:  # noqa: PTH123
            file.write(f"{text}\n")
        yield read_fd
    finally:
        os.close(read_fd)


# --- Running ssh


def _build_host_key_options(known_hosts: str, strict_checking: str) -> list[str]:
    host_key_options = (("UserKnownHostsFile", known_hosts), ("StrictHostKeyChecking", strict_checking))
    return [word for name, value in host_key_options if value for word in ("-o", f"{name}={value}")]


def _run_program(command: Sequence[str], pass_fds: tuple[int, ...] = ()) -> int:
    """Run a program in this terminal and return its exit code. Interrupts are left to that program to handle."""
    import subprocess

    try:
        with subprocess.Popen(command, pass_fds=pass_fds) as child:  # noqa: S603  -- no shell; the user's own arguments
            while True:
                try:
                    code = child.wait()
                except KeyboardInterrupt:
                    continue
                return code if code >= 0 else 128 - code
    except OSError as error:
        raise CommandFailed(f"{command[0]} cannot be started: {(error.strerror or '').lower()}") from error


def _get_field(response: Response, name: str) -> str:
    return str(response.data().get(name) or "")


SSH: Final = Command(
    "[options] USERNAME@HOST [SSH OPTIONS...]",
    """Opens an SSH session with short-lived credentials: gets your public key signed
(-mode=ca), or gets a one-time password (-mode=otp). Arguments after the host go to ssh.

    $ vault ssh -mode=ca -role=ops ubuntu@web-1
    $ vault ssh -mode=otp -role=otp ubuntu@10.0.0.5 -p 2222""",
    _run_ssh,
    flags=(
        *OUTPUT,
        Flag("mode", 'The authentication mode: "ca" or "otp".'),
        Flag("role", "The role to request credentials from."),
        Flag("mount-point", "Mount path of the SSH engine.", default="ssh/", completion="engines"),
        Flag("no-exec", "Print the credentials instead of starting ssh.", kind="bool"),
        Flag("ssh-executable", "The ssh executable to run.", default="ssh"),
        Flag(
            "strict-host-key-checking", "The ssh option StrictHostKeyChecking.", variable="SSH_STRICT_HOST_KEY_CHECKING"
        ),
        Flag(
            "user-known-hosts-file",
            "The ssh option UserKnownHostsFile.",
            variable="SSH_USER_KNOWN_HOSTS_FILE",
            completion="files",
        ),
        Flag("public-key-path", "The public key to sign; defaults to the first one in ~/.ssh.", completion="files"),
        Flag(
            "private-key-path", "The private key; defaults to the public key's path without .pub.", completion="files"
        ),
        Flag("valid-principals", "The certificate's principals; defaults to the user name."),
        Flag(
            "host-key-mount-point",
            "The mount whose CA signs host keys. If set, only hosts with such a certificate are trusted.",
            variable="SSH_HOST_KEY_MOUNT_POINT",
        ),
        Flag(
            "host-key-hostnames",
            "The hosts for which that CA is trusted.",
            default="*",
            variable="SSH_HOST_KEY_HOSTNAMES",
        ),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    forwards_arguments=True,
)
