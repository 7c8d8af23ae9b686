"""The environment variables through which a secret's writer could control a program. No I/O.

Names are compared in upper case on every system: Windows ignores case, and curl, npm and zsh read lower-case names.
No such list is complete, because each program can give any variable a meaning.
"""

from typing import Final

_PATTERNS: Final = {
    "selects the code that a program loads": """
        LD_* _RLD* DYLD_* LDR_* LIBPATH SHLIB_PATH GLIBC_TUNABLES MALLOC_* GCONV_PATH GETCONF_DIR LOCPATH NLSPATH
        PATH PATHEXT *_LIBRARY_PATH *_PLUGIN_PATH *_PLUGIN_DIR *_PRELOAD GTK_* GIO_* GDK_PIXBUF_* QT_* SASL_PATH
        OPENSSL_* __COMPAT_LAYER
    """,
    "sets the options of an interpreter or a build tool": """
        PYTHON* _PYTHON* __PYVENV_LAUNCHER__ VIRTUAL_ENV CONDA_* PIP_* UV_* PYTEST_* COVERAGE_PROCESS_*
        DJANGO_SETTINGS_MODULE FLASK_APP FLASK_DEBUG GUNICORN_CMD_ARGS UVICORN_* UWSGI_* CELERY_LOADER
        CELERY_CONFIG_MODULE NODE_OPTIONS NODE_PATH NODE_REPL_* NODE_COMPILE_CACHE NODE_DEBUG* NPM_CONFIG_* YARN_*
        PNPM_* COREPACK_* BUN_* DENO_* ELECTRON_* TS_NODE_* ESBUILD_BINARY_PATH PERL* RUBY* GEM_HOME GEM_PATH GEMRC
        BUNDLE_* CLASSPATH JAVA_* _JAVA_* JDK_* JRE_HOME JVM_* *_JAVA_OPTIONS *_OPTS MAVEN_ARGS MAVEN_CONFIG
        GRADLE_USER_HOME LOADER_PATH LOADER_MAIN SPRING_APPLICATION_JSON SPRING_CONFIG_* LOG4J_* LOGGING_CONFIG
        DOTNET_* COMPLUS_* CORECLR_* COR_* MONO_* ASPNETCORE_HOSTINGSTARTUP* PHPRC PHP_INI_* LUA_* TCL* R_PROFILE*
        R_ENVIRON* R_LIBS* R_HOME JULIA_* ERL_* ELIXIR_* GODEBUG GOFLAGS GOENV GOROOT GOPATH GOPROXY GOSUMDB
        GONOSUMDB GOPRIVATE GOINSECURE GOTOOLCHAIN GOCACHEPROG GOTRACEBACK CGO_* RUSTC* RUSTFLAGS RUSTDOC* RUSTUP_*
        CARGO_BUILD_* CARGO_TARGET_* CARGO_HOME CC CXX CPP LD AR CFLAGS CXXFLAGS CPPFLAGS LDFLAGS CPATH
        LIBRARY_PATH COMPILER_PATH GCC_EXEC_PREFIX MAKE MAKEFLAGS GNUMAKEFLAGS MAKEFILES MFLAGS TF_CLI_* ANSIBLE_*
    """,
    "makes a shell or a tool run commands": """
        SHELL SHELLOPTS BASH* ENV ZDOTDIR FPATH CDPATH IFS GLOBIGNORE PS0 PS1 PS2 PS3 PS4 PROMPT PROMPT_COMMAND
        COMSPEC PSMODULEPATH PSEXECUTIONPOLICYPREFERENCE EDITOR VISUAL *_EDITOR PAGER *PAGER BROWSER LESS* MANOPT
        VIMINIT EXINIT *_ASKPASS *_RSH RSYNC_CONNECT_PROG TAR_OPTIONS ZIPOPT PSQLRC SSH_AUTH_SOCK SSH_SK_*
        GIT_CONFIG* GIT_SSH* GIT_SSL_* GIT_EXEC_PATH GIT_EXTERNAL_DIFF GIT_DIR GIT_COMMON_DIR GIT_WORK_TREE
        GIT_TEMPLATE_DIR GIT_PROXY_COMMAND GIT_ALLOW_PROTOCOL GIT_TRACE*
    """,
    "selects the files that a program reads or writes": """
        HOME HOMEDRIVE HOMEPATH USERPROFILE APPDATA LOCALAPPDATA PROGRAMDATA PROGRAMFILES* SYSTEMROOT SYSTEMDRIVE
        WINDIR PWD TMP TEMP TMPDIR XDG_* TERMINFO* TERMCAP TZDIR INPUTRC HISTFILE CURL_HOME WGETRC NETRC GNUPGHOME
        KRB5* KUBECONFIG DOCKER_CONFIG AWS_CONFIG_FILE AWS_SHARED_CREDENTIALS_FILE GOOGLE_APPLICATION_CREDENTIALS
        GOOGLE_EXTERNAL_ACCOUNT_* CLOUDSDK_* PGSERVICEFILE PGSYSCONFDIR
    """,
    "redirects connections or changes which servers are trusted": """
        *_PROXY SSL_CERT_FILE SSL_CERT_DIR SSLKEYLOGFILE *_CA_BUNDLE NODE_EXTRA_CA_CERTS NODE_TLS_* NODE_USE_*
        GRPC_DEFAULT_SSL_ROOTS_FILE_PATH GNUTLS_* PGSSLROOTCERT LDAPTLS_* HOSTALIASES LOCALDOMAIN RES_OPTIONS
        RESOLV_* DOCKER_HOST DOCKER_CERT_PATH DOCKER_TLS* DBUS_* AWS_ENDPOINT_URL* AWS_CONTAINER_*
        AWS_EC2_METADATA_* GCE_METADATA_* AZURE_AUTHORITY_HOST
    """,
    "configures the clients of this server": "VAULT_* BAO_* STRONGROOM_*",
}
"""The names by their effect. A star at the start or the end stands for any text."""


def _compile(patterns: list[str]) -> tuple[frozenset[str], tuple[str, ...], tuple[str, ...]]:
    """Split patterns into names, prefixes and suffixes. A regular expression would take 10 ms to compile."""
    prefixes = tuple(pattern[:-1] for pattern in patterns if pattern.endswith("*"))
    suffixes = tuple(pattern[1:] for pattern in patterns if pattern.startswith("*"))
    return frozenset(patterns), prefixes, suffixes


_RULES: Final = {effect: _compile(patterns.split()) for effect, patterns in _PATTERNS.items()}


def find_effect(name: str) -> str:
    """Return how a variable controls a program, as a predicate for a sentence, or "" for an ordinary name."""
    name = name.upper()
    for effect, (names, prefixes, suffixes) in _RULES.items():
        if name in names or name.startswith(prefixes) or name.endswith(suffixes):
            return effect
    return ""
