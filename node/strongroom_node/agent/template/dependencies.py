"""The external values that a template can depend on, and the file writes that it can request.

A dependency is a hashable description of one value. `str(dependency)` is safe to log: arguments may hold secrets, so
they appear in neither `str` nor `repr`.
"""

from dataclasses import dataclass, field

Pairs = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class SecretRead:
    """`secret "path?version=1"`: a GET, whose value is a `Secret`. On KV v2 the caller inserts `data/`."""

    path: str
    query: Pairs = ()

    def __str__(self) -> str:
        """Describe the read as Vault's agent does."""
        version = dict(self.query).get("version")
        return f"vault.read({self.path})" if version is None else f"vault.read({self.path}.v{version})"


@dataclass(frozen=True, slots=True)
class SecretWrite:
    """`secret "path" "key=value"`: a PUT of `dict(data)`, whose value is a `Secret`."""

    path: str
    data: Pairs = field(repr=False)

    def __str__(self) -> str:
        """Describe the write without its arguments."""
        return f"vault.write({self.path})"


@dataclass(frozen=True, slots=True)
class SecretList:
    """`secrets "path"`: a LIST, whose value is a sequence of keys. A path that does not exist has no keys."""

    path: str

    def __str__(self) -> str:
        """Describe the listing as Vault's agent does."""
        return f"vault.list({self.path})"


@dataclass(frozen=True, slots=True)
class PKICertificate:
    """`pkiCert "path" "key=value"`: a `PEMBundle`, reused after a restart or issued by a PUT of `build_body()`."""

    path: str
    data: Pairs = field(repr=False)
    destinations: tuple[str, ...]
    """The destinations of the templates that share the certificate; usually one."""

    @property
    def has_keystore(self) -> bool:
        """Whether `format` selects a keystore, which the agent encodes itself."""
        return dict(self.data).get("format") in {"pkcs12_bundle", "jks_bundle"}

    @property
    def data_without_passwords(self) -> Pairs:
        """The arguments, except for the keystore passwords, which the agent neither sends nor records."""
        return tuple((name, value) for name, value in self.data if name not in {"pkcs12_password", "jks_password"})

    def build_body(self) -> dict[str, str]:
        """Return the body of the request. For a keystore it requests PEM, which every server supports."""
        body = dict(self.data_without_passwords)
        if self.has_keystore:
            for name in ("format", "pkcs12_encoder", "jks_private_key_alias"):
                body.pop(name, None)
        return body

    def __str__(self) -> str:
        """Describe the certificate as Vault's agent does."""
        return f"vault.pki({self.path}->{','.join(self.destinations)})"


@dataclass(frozen=True, slots=True)
class FileContents:
    """`file "path"`: the text of a local file, which must be below `sandbox_path` if that is set."""

    path: str
    sandbox_path: str = ""

    def __str__(self) -> str:
        """Describe the file as Vault's agent does."""
        return f"file({self.path})"


@dataclass(frozen=True, slots=True)
class PluginOutput:
    """`plugin "program" "argument"`: the standard output of a local program."""

    program: str
    arguments: tuple[str, ...] = field(repr=False)

    def __str__(self) -> str:
        """Describe the program without its arguments."""
        return f"plugin({self.program})"


@dataclass(frozen=True, slots=True)
class HostAddress:
    """`sockaddr "GetPrivateIP"`: an address of this host."""

    expression: str

    def __str__(self) -> str:
        """Describe the address."""
        return f"sockaddr({self.expression})"


LocalDependency = FileContents | PluginOutput | HostAddress
"""A dependency that needs no server. Its value is the string that `local.load_local` returns."""

Dependency = SecretRead | SecretWrite | SecretList | PKICertificate | LocalDependency


@dataclass(frozen=True, slots=True)
class FileWrite:
    """One call of `writeToFile`. `user` and `group` are names or numeric IDs; "" means the agent's own."""

    path: str
    contents: bytes = field(repr=False)
    user: str
    group: str
    mode: int
    append: bool = False
