"""The flags of the `server` command, as passed to the server."""

from dataclasses import dataclass
from typing import Final

DEV_LISTEN_ADDRESS: Final = "127.0.0.1:8200"


@dataclass(frozen=True, slots=True)
class ServerOptions:
    """The flags of `server`. An empty string or a zero means that the flag was not set.

    `config_paths` lists files and directories in command-line order. `dev_stores_token` controls whether a dev server's
    root token is stored with the token helper (`client.token_helper`).
    """

    config_paths: tuple[str, ...] = ()
    log_file: str = ""
    log_format: str = ""
    log_level: str = ""
    log_rotate_bytes: int = 0
    log_rotate_interval_seconds: float = 0.0
    log_rotate_files_max: int = 0
    recovery: bool = False
    dev: bool = False
    dev_kv_v1: bool = False
    dev_no_kv: bool = False
    dev_listen_address: str = DEV_LISTEN_ADDRESS
    dev_plugin_dir: str = ""
    dev_root_token_id: str = ""
    dev_stores_token: bool = True
    dev_tls: bool = False
    dev_tls_cert_dir: str = ""
    dev_tls_sans: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Omit the root token."""
        return f"<server options dev={self.dev} config={self.config_paths}>"
