"""`operator new-cluster` writes valid files, and never damages those that exist."""

import io
import itertools
import json
import os
import re
import shlex
import socket
import ssl
import subprocess
import tarfile
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network
from pathlib import Path

import bcrypt
import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from support.harness.manual import PROJECT
from support.servers import released

from strongroom_cluster.network.join import _NODE_ID
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster import certificates, directory
from strongroom_node.cli.new_cluster.settings import ClusterSettings
from strongroom_node.config.load import load_config

HOSTS = ["one.example.com", "two.example.com", "three.example.com"]
SEAL = 'seal "static" {\n  current_key_id = "1"\n  current_key = "%s"\n}\n' % ("ab" * 32)
OUT = Path("out")


@pytest.fixture
def generate(strongroom, tmp_path, monkeypatch):
    """Run the command in an empty directory, offline. With `error`, it must fail and change nothing."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delattr(socket, "getaddrinfo")
    monkeypatch.setattr(os, "fsync", lambda _: None)

    def run(*words, error=""):
        files = read_tree(tmp_path)
        outcome = strongroom("operator", "new-cluster", "-out=out", *words, VAULT_CACERT="unrelated.pem")
        assert (outcome.code, error in outcome.err) == (int(bool(error)), True), outcome.err
        assert not error or read_tree(tmp_path) == files
        return outcome

    return run


def read_tree(root=OUT):
    return {str(path.relative_to(root)): path.read_bytes() if path.is_file() else b"" for path in root.rglob("*")}


def list_changes(files):
    current = read_tree()
    return {name for name in files if current[name] != files[name]} - {"cluster.json"}


def interrupt_after(monkeypatch, writes):
    counter = itertools.count()
    replace = os.replace

    def fail_once(*paths):
        if next(counter) == writes:
            raise OSError("No space left on device")
        replace(*paths)

    monkeypatch.setattr(os, "replace", fail_once)


def load_node(host, root=OUT):
    loaded = load_config([root / host / "server.hcl"], {})
    assert loaded.notices == ()
    return loaded.config


def handshake(host, name="", ca_file=OUT / "ca.pem"):
    """Verify a node's certificate and key with OpenSSL, in memory."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.load_cert_chain(OUT / host / "tls.pem", OUT / host / "tls.key")
    client_context = ssl.create_default_context(cafile=ca_file)
    client_context.verify_flags |= ssl.VERIFY_X509_STRICT
    buffers = (ssl.MemoryBIO(), ssl.MemoryBIO())
    client = client_context.wrap_bio(*buffers, server_hostname=name or host)
    for peer in (client, server_context.wrap_bio(*reversed(buffers), server_side=True)):
        with suppress(ssl.SSLWantReadError):
            peer.do_handshake()
    client.do_handshake()


def write_intermediate(*extensions, days=90, is_ca=True, path_length=None):
    """Write `root.pem`, `issuer.pem`, and `bundle.pem` with the issuer's key and chain. Return the flags."""
    pems = {name: certificates.generate_key() for name in ("root", "issuer")}
    keys = {name: certificates.parse_key(pem, name) for name, pem in pems.items()}
    now = datetime.now(UTC)
    for name, own_extensions in {
        "root": [x509.BasicConstraints(ca=True, path_length=path_length)],
        "issuer": [x509.BasicConstraints(ca=is_ca, path_length=None), *extensions],
    }.items():
        names = [x509.Name.from_rfc4514_string(f"CN={text}") for text in ("root", name)]
        builder = x509.CertificateBuilder(*names, keys[name].public_key(), x509.random_serial_number())
        builder = builder.not_valid_before(now - timedelta(9)).not_valid_after(now + timedelta(days))
        for extension in (*own_extensions, x509.KeyUsage(*(bit == 5 for bit in range(9)))):
            builder = builder.add_extension(extension, critical=True)
        for extension in (
            x509.SubjectKeyIdentifier.from_public_key(keys[name].public_key()),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(keys["root"].public_key()),
        ):
            builder = builder.add_extension(extension, critical=False)
        Path(f"{name}.pem").write_bytes(builder.sign(keys["root"], hashes.SHA256()).public_bytes(Encoding.PEM))
    Path("bundle.pem").write_bytes(pems["issuer"] + Path("issuer.pem").read_bytes() + Path("root.pem").read_bytes())
    return "-ca-cert=bundle.pem", "-ca-key=bundle.pem"


def test_example_hosts_get_the_files_of_deploy_with_the_checklists_settings(generate):
    outcome = generate("-balancer=lb.example.com", "-balancer-source=192.0.2.10", *HOSTS)
    for name in ("server.hcl", "install.sh", "strongroom.service", "sysusers.conf", "needrestart.conf"):
        assert (OUT / HOSTS[0] / name).read_text() == (PROJECT / "deploy/systemd" / name).read_text()
    config = load_node(HOSTS[1])
    assert f"\nRequiresMountsFor={config.storage.raft.path} " in (OUT / HOSTS[1] / "strongroom.service").read_text()
    assert (config.ui, bool(config.undo_window), config.enable_unauthenticated_access) == (True, True, ())
    assert config.audit_devices[0].sink_options.keys() >= {"max_bytes", "max_duration", "max_files"}
    assert (outcome.err, outcome.out.count("operator unseal"), outcome.out.count("install.sh")) == ("", 3, 3)
    assert "send-proxy" in (OUT / "haproxy.cfg").read_text()
    handshake(HOSTS[1], "lb.example.com")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(HOSTS[1], HOSTS[0])


def test_proxy_protocol_is_off_at_both_ends_without_a_balancer_source(generate):
    assert "Without -balancer-source" in generate("-balancer=lb", "a").err
    assert "send-proxy" not in (OUT / "haproxy.cfg").read_text()
    assert not load_node("a").listeners[0].proxy_protocol_behavior


@pytest.mark.parametrize(
    ("arguments", "family"),
    [
        ("a 10.0.0.1", "ipv4"),
        ("-balancer-source=10.0.0.5 -balancer-source=fd00::5 a", "ipv4"),
        ("-balancer-source=fd00::5 a", "ipv6"),
    ],
)
def test_haproxy_prefers_the_address_family_of_the_balancer_sources(generate, arguments, family):
    generate(*arguments.split())
    line = f"default-server resolvers dns resolve-prefer {family} resolve-opts allow-dup-ip\n"
    assert line in (OUT / "haproxy.cfg").read_text()


def test_haproxy_uses_no_name_server_if_all_hosts_are_addresses(generate):
    generate("-balancer=lb", "-balancer-source=fd00::5", "10.0.0.1", "fd00::1")
    assert not re.search("resolvers|resolv.conf|resolve[-_]", (OUT / "haproxy.cfg").read_text())


def test_every_kind_of_host_stays_text_in_every_file(generate):
    long_name = ".".join(["a" * 60] * 4)
    names = {"No": "no", "1e3": "1e3", "X.One.Example.com.": "x.one.example.com", long_name: long_name}
    names |= {"10.0.0.1": "10.0.0.1", "[2001:DB8:0::]": "2001:db8::", "::1": "::1"}
    generate(*names)
    endpoints = [f"[{name}]:8200" if ":" in name else f"{name}:8200" for name in names.values()]
    for name, endpoint in zip(names.values(), endpoints, strict=True):
        config = load_node(name)
        assert config.api_addr == f"https://{endpoint}"
        assert _NODE_ID.fullmatch(config.storage.raft.node_id)
        assert [join.leader_api_addr.removeprefix("https://") for join in config.storage.raft.retry_join] == endpoints
        assert (OUT / "haproxy.cfg").read_text().count(f" {endpoint} tcp-ut 7s\n") == 2  # one in each backend
        handshake(name)
    (job,) = yaml.safe_load((OUT / "prometheus.yml").read_text())["scrape_configs"]
    assert job["static_configs"] == [{"targets": endpoints}]


@pytest.mark.parametrize(
    "host",
    [
        "", ".", "..", "../a", "a/b", "a b", "a\n", 'a"b', "$(id)", "${a}", "{{a}}", "a;b", "-a", "a-", "a..b", "a_b",
        "*.a", "a:8200", "https://a", "[10.0.0.1]", "10.1", "010.0.0.1", "10.0.0.256", "0x7f", "::", "224.0.0.1",
        "fe80::1", 'fd00::1%a"b', "\N{KELVIN SIGN}", "a" * 64, "a." * 127 + "a", "CA.pem", "haproxy.cfg",
    ],
)  # fmt: skip
def test_invalid_host_is_rejected_and_nothing_is_written(generate, host):
    generate("--", "good", host, error="invalid host")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("", "specify the hosts"),
        ("a A.", "listed twice"),
        ("fd00::1 [FD00:0::1]", "listed twice"),
        ("10.0.0.1 ::ffff:10.0.0.1", "listed twice"),
        ("-out= a", "-out"),
        ("-package= a", "is empty"),
        ("-package=/dev/null -local a", "cannot be combined"),
        ("-rotate-ca= a", "is empty"),
        ("-rotate-ca=yes a", "must be one of"),
        ("-rotate-ca=trust a", "no CA to replace"),
        ("-balancer=A a", "both a node and"),
        ("-balancer=b/c a", "invalid host"),
        ("-balancer-source=lb a", "invalid -balancer-source"),
        ("-balancer-source=::/0 a", "invalid -balancer-source"),
        ("-initialize a", "needs auto-unseal"),
        ("-seal-config= a", "is empty"),
        ("-seal-config=missing a", "No such file"),
        ("-ca-key=/dev/null a", "needs -ca-cert"),
        ("-ca-cert=/dev/null a", "no certificate"),
        ("-ca-cert=/dev/zero a", "larger than"),
    ],
)
def test_invalid_flags_are_rejected_and_nothing_is_written(generate, words, message):
    generate(*words.split(), error=message)


@pytest.mark.parametrize(
    "text",
    ["", SEAL[:-2], SEAL + "ui = false", SEAL * 2, 'seal "other" {}', 'seal "static" { typo = 1 }', '{"seal": {"static": {}}}'],
)  # fmt: skip
def test_invalid_seal_file_is_rejected_without_showing_its_key(generate, text):
    Path("my-seal").write_text(text)
    assert "abab" not in generate("-seal-config=my-seal", "a", error="my-seal").err


@pytest.mark.parametrize("umask", [0o000, 0o077])
def test_secrets_are_private_and_no_node_gets_the_ca_key_or_the_password(generate, umask):
    Path("seal").write_text(SEAL)
    previous_umask = os.umask(umask)
    try:
        outcome = generate("-seal-config=seal", "-initialize", "a")
    finally:
        os.umask(previous_umask)
    files = read_tree()
    for name in (".", "a", "ca.key", "admin-password", "seal.hcl", "cluster.json", "a/tls.key", "a/server.hcl"):
        assert (OUT / name).stat().st_mode & 0o077 == 0
    assert not [name for name in files if (OUT / name).stat().st_mode & 0o022]
    for secret in ("ca.key", "admin-password"):
        assert [name for name in files if files[secret] in files[name] + outcome.out.encode()] == [secret]
    password_hash = json.loads(files["cluster.json"])["settings"]["password_hash"].encode()
    assert password_hash in files["a/server.hcl"]
    assert bcrypt.checkpw(files["admin-password"], password_hash)
    assert [request.name for request in load_node("a").initialize] == ["policy", "method", "user", "quota"]


@pytest.mark.parametrize("name", ["my cluster", "a\"b\\1 ${c 'é", "one.example.com/etc/strongroom"])
def test_local_node_binds_its_own_address_and_stays_in_its_directory(generate, name):
    outcome = generate("-local", f"-out={name}", "127.0.0.11")
    home = Path(name, "127.0.0.11").absolute()
    config = load_node("127.0.0.11", Path(name))
    (listener,) = config.listeners
    assert (listener.address, listener.cluster_address) == ("127.0.0.11:8200", "127.0.0.11:8201")
    paths = [listener.tls_key_file, config.storage.raft.path, config.audit_devices[0].sink_options["file_path"]]
    assert [str(Path(path).relative_to(home)) for path in paths] == ["tls.key", "data", "logs/audit.log"]
    assert f"-config={home}/server.hcl" in shlex.split(next(line for line in outcome.out.splitlines() if "&" in line))
    assert "bind 127.0.0.1:8200" in Path(name, "haproxy.cfg").read_text()


@pytest.mark.parametrize("hosts", [["c"], ["c", "B", "a"]])
def test_second_run_adds_a_host_with_the_earlier_flags(generate, hosts):
    Path("seal").write_text(SEAL)
    generate("-seal-config=seal", "-balancer=lb", "a", "b")
    files = read_tree()
    assert "Nothing was changed" in generate("a", "b").out
    assert read_tree() == files
    assert "operator init" not in generate(*hosts).out
    assert list_changes(files) == {"a/server.hcl", "b/server.hcl", "haproxy.cfg", "prometheus.yml"}
    assert (load_node("c").seals[0].type, len(load_node("a").storage.raft.retry_join)) == ("static", 3)
    handshake("c", "lb")


def test_renewal_replaces_only_the_certificates_of_the_listed_hosts(generate):
    generate("a", "b")
    files = read_tree()
    generate("-renew", "B")
    assert list_changes(files) == {"b/tls.pem"}
    generate("-balancer=lb", error="add -renew")
    generate("-balancer=lb", "-renew")
    assert list_changes(files) == {"a/tls.pem", "b/tls.pem"}
    handshake("a", "lb")


@pytest.mark.parametrize("name", ["a/server.hcl", "a/tls.pem", "a/install.sh", "haproxy.cfg", "ca.pem"])
def test_edited_file_is_reported_and_never_overwritten(generate, name):
    generate("a")
    text = (OUT / name).read_text() + "# edited\n"
    (OUT / name).write_text(text)
    for word in ("b", "-renew"):
        assert f"{name} was edited" in generate(word).err
        assert (OUT / name).read_text() == text


def test_deleted_node_key_is_replaced_but_a_deleted_ca_is_not(generate):
    generate("a")
    ca = (OUT / "ca.pem").rename("ca.pem")
    (OUT / "ca.key").rename("offline.key")
    (OUT / "a/tls.key").unlink()
    generate(error="specify -ca-key")
    generate("-ca-key=offline.key")
    handshake("a", ca_file=ca)
    assert not (OUT / "ca.key").exists()


def test_second_run_cannot_change_the_seal_the_root_ca_or_the_mode(generate):
    Path("seal").write_text(SEAL)
    generate("-seal-config=seal", "a")
    Path("seal").write_text(SEAL.replace("ab", "cd"))
    generate("-seal-config=seal", "b", error="differs from")
    generate("-local", error="without -local")
    generate(*write_intermediate(), "b", error="another root CA")
    (OUT / "seal.hcl").unlink()
    generate("b", error="seal.hcl is missing")


@pytest.mark.parametrize("name", ["a", "a/tls.key", "ca.key", "haproxy.cfg", "cluster.json"])
def test_symbolic_link_in_the_directory_is_rejected(generate, tmp_path, name):
    (OUT / name).parent.mkdir(parents=True)
    (OUT / name).symlink_to(tmp_path if name == "a" else tmp_path / "target")
    generate("a", error="symbolic link")


def test_readable_key_and_corrupt_state_are_rejected(generate):
    generate("a")
    (OUT / "ca.key").chmod(0o640)
    generate("b", error="mode 0600")
    state = (OUT / "cluster.json").read_text()
    for replacement, message in (('"../a"', "invalid host"), ("1", "corrupt"), ("{", "corrupt")):
        (OUT / "cluster.json").write_text(state.replace('"a"', replacement))
        generate("b", error=message)


def test_concurrent_run_does_not_replace_the_keys_of_the_first(generate):
    slower_run = directory.OutputDirectory(OUT)
    slower_run.stage_secret("ca.key", b"another key")
    generate("a")
    with pytest.raises(UsageFailed, match="changed while"):
        slower_run.commit(ClusterSettings())


@pytest.mark.parametrize("writes", range(15))
def test_interrupted_run_is_completed_by_the_next(generate, strongroom, monkeypatch, writes):
    interrupt_after(monkeypatch, writes)
    assert strongroom("operator", "new-cluster", "-out=out", "a").code == 1
    files = read_tree()
    outcome = generate("a", "b")
    assert ("edited" in outcome.err, "operator init" in outcome.out) == (False, True)
    assert list_changes(files) <= {"a/server.hcl", "haproxy.cfg", "prometheus.yml"}
    handshake("a")


def test_intermediate_ca_issues_a_chain_within_its_lifetime_and_its_key_is_not_copied(generate):
    flags = write_intermediate(x509.NameConstraints([x509.DNSName("example.com")], None), days=20)
    generate("-ca-cert=issuer.pem", flags[1], "a", error="up to the root")
    generate("-ca-cert=root.pem", flags[1], "a", error="does not match")
    generate(*flags, "badexample.com", error="do not permit")
    assert "valid only until" in generate(*flags, HOSTS[0]).err
    generate(flags[1], "10.0.0.1")
    for host in (HOSTS[0], "10.0.0.1"):
        handshake(host, ca_file="root.pem")
    assert {Path(name).name for name, content in read_tree().items() if b"PRIVATE KEY" in content} == {"tls.key"}


@pytest.mark.parametrize(
    ("extensions", "options", "message"),
    [
        ([], {"days": -1}, "expired"),
        ([], {"is_ca": False}, "not a CA"),
        ([], {"path_length": 0}, "not a CA"),
        ([x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH])], {}, "not a CA"),
        ([x509.NameConstraints(None, [x509.IPAddress(ip_network("10.0.0.0/8"))])], {}, "do not permit"),
    ],
)
def test_ca_whose_certificates_clients_would_reject_is_an_error(generate, extensions, options, message):
    generate(*write_intermediate(*extensions, **options), "10.0.0.1", error=message)


def copy_trusted_roots(name):
    Path(name).write_bytes((OUT / "ca.pem").read_bytes())


@pytest.mark.parametrize(
    ("old", "new"),
    [("generated", "supplied"), ("lost", "generated"), ("corrupt", "generated"), ("supplied", "supplied")],
)
def test_root_ca_changes_twice_and_no_step_breaks_the_clients_of_the_previous_one(generate, old, new):
    generate(*(write_intermediate(days=13) if old == "supplied" else ()), "-local", "a")
    if old == "lost":
        (OUT / "ca.key").unlink()
    elif old == "corrupt":
        (OUT / "ca.key").write_text("corrupt")
    for _ in range(2):
        flags = write_intermediate(days=900) if new == "supplied" else ()
        copy_trusted_roots("old.pem")
        old_chain = (OUT / "a/tls.pem").read_bytes()
        keys = {path.read_bytes() for path in OUT.glob("*.key")}
        assert "-rotate-ca=use" in generate("-rotate-ca=trust", *flags[:1]).out
        copy_trusted_roots("both.pem")
        assert (OUT / "a/tls.pem").read_bytes() == old_chain
        handshake("a", ca_file="both.pem")
        assert "-rotate-ca=retire" in generate("-rotate-ca=use", *flags[1:]).out
        assert (OUT / "a/ca.pem").read_bytes() == Path("both.pem").read_bytes()
        handshake("a", ca_file="both.pem")
        generate("-rotate-ca=retire")
        assert Path("old.pem").read_bytes() + (OUT / "a/ca.pem").read_bytes() == Path("both.pem").read_bytes()
        assert keys <= {path.read_bytes() for path in OUT.glob("*.key")}
        generate("-renew", *flags[1:])
        handshake("a")
        with pytest.raises(ssl.SSLCertVerificationError):
            handshake("a", ca_file="old.pem")


@pytest.mark.slow
def test_directory_of_an_earlier_release_changes_its_root(generate, tmp_path_factory):
    source = tmp_path_factory.mktemp("previous")
    commit = released.RELEASE_COMMITS["0.6.0"]  # the last one without -rotate-ca
    command = [released.unpack(source, commit), "operator", "new-cluster", "-out=out"]
    templates = subprocess.check_output(["git", "archive", commit, ":!tests"], cwd=PROJECT)
    subprocess.run(["tar", "-xC", source], input=templates, check=True)
    subprocess.run([*command, *write_intermediate(days=13), *HOSTS], check=True)
    generate("-renew", "-ca-key=bundle.pem", error="gains no time")
    for step in ("trust", "use", "retire"):
        assert "edited" not in generate(f"-rotate-ca={step}").err
    handshake(HOSTS[0])


def test_rotation_steps_can_be_repeated_and_undone_but_not_skipped(generate):
    generate("a")
    files = read_tree()
    generate("-rotate-ca=use", error="start one with")
    generate("-rotate-ca=trust", "-ca-cert=out/ca.pem", error="current root")
    generate("-rotate-ca=trust", *write_intermediate(days=-1), error="expired")
    generate("-rotate-ca=trust")
    assert "Nothing was changed" in generate("-rotate-ca=trust").out
    generate("-rotate-ca=retire", error="first run -rotate-ca=use")
    generate("-rotate-ca=trust", *write_intermediate(), error="third root")
    generate("-rotate-ca=use", "-ca-key=bundle.pem", error="neither")
    generate("-rotate-ca=use")
    assert "Nothing was changed" in generate("-rotate-ca=use").out
    generate("-rotate-ca=trust", error="already in use")
    generate("-rotate-ca=undo")
    generate("-rotate-ca=undo")
    assert (list_changes(files), (OUT / "ca-next.key").exists()) == ({"a/tls.pem"}, False)
    handshake("a")


def test_host_added_during_a_rotation_gets_the_ca_that_is_in_use(generate):
    generate("a")
    copy_trusted_roots("old.pem")
    certificate_flag, key_flag = write_intermediate()
    generate("-rotate-ca=trust", certificate_flag)
    generate("b")
    handshake("b", ca_file="old.pem")
    generate("-rotate-ca=use", error="the key of 'CN=issuer'")
    generate("-rotate-ca=use", key_flag)
    generate(key_flag, "c")
    for host in "abc":
        handshake(host, ca_file="root.pem")


@pytest.mark.parametrize("name", ["ca.pem", "a/ca.pem", "a/tls.pem"])
def test_rotation_stops_at_an_edited_certificate_file(generate, name):
    generate("a")
    generate("-rotate-ca=trust")
    (OUT / name).write_text((OUT / name).read_text() + "# edited\n")
    generate("-rotate-ca=use", error=f"{name} was edited")
    (OUT / name).unlink()
    generate("-rotate-ca=use")


@pytest.mark.integration
@pytest.mark.parametrize("writes", range(6))
def test_interrupted_rotation_step_is_completed_by_the_same_command(generate, strongroom, monkeypatch, writes):
    generate("-local", "a")
    for step in ("trust", "use", "retire"):
        with monkeypatch.context() as patch:
            interrupt_after(patch, writes)
            strongroom("operator", "new-cluster", "-out=out", f"-rotate-ca={step}")
        generate(f"-rotate-ca={step}")
    generate("-renew")
    handshake("a")
    assert len(list(OUT.glob("*.key"))) == 2


@pytest.mark.integration
@pytest.mark.parametrize("writes", range(3))
def test_interrupted_and_repeated_undo_goes_back_one_step(generate, strongroom, monkeypatch, writes):
    generate("-local", "a")
    Path("old.pem").write_bytes((OUT / "ca.pem").read_bytes())
    generate("-rotate-ca=trust")
    generate("-rotate-ca=use")
    for root_count in (2, 1):
        with monkeypatch.context() as patch:
            interrupt_after(patch, writes)
            assert strongroom("operator", "new-cluster", "-out=out", "-rotate-ca=undo").code == 1
        generate("-rotate-ca=undo")
        assert (OUT / "a/ca.pem").read_text().count("BEGIN") == root_count
        handshake("a", ca_file="old.pem")


def test_renewal_that_gains_no_time_fails_and_no_new_certificate_counts_as_short_lived(generate):
    flags = write_intermediate(days=13)
    assert "The CA expires on" in generate(*flags, "a").err
    generate(*flags, "-renew", error="gains no time")
    generate(*flags, "-renew", "-balancer=lb")
    certificate = x509.load_pem_x509_certificate((OUT / "a/tls.pem").read_bytes())
    assert certificate.not_valid_after_utc <= datetime.now(UTC) + timedelta(13)
    assert (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days == 365
    handshake("a", "lb")


def test_renewal_succeeds_although_a_recently_added_host_gains_no_time(generate, monkeypatch):
    flags = write_intermediate(days=200)
    with monkeypatch.context() as patch:
        patch.setattr(certificates, "NODE_LIFETIME", timedelta(10))
        generate(*flags, "old")
    assert "valid only until" in generate(*flags, "added").err
    generate(*flags, "-renew", "added", error="gains no time")
    assert "valid only until" not in generate(*flags, "-renew").err
    generate(*flags, "-renew", error="gains no time")


def write_plain_root():
    pem = certificates.generate_key()
    key = certificates.parse_key(pem, "key")
    name = x509.Name.from_rfc4514_string("CN=root")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1).not_valid_before(datetime.now(UTC))
    builder = builder.not_valid_after(datetime.now(UTC) + timedelta(900))
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=False)
    Path("bundle.pem").write_bytes(pem + builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM))
    return "-ca-cert=bundle.pem", "-ca-key=bundle.pem"


def test_ca_without_the_extensions_of_strict_verification_is_reported(generate):
    warnings = generate(*write_plain_root(), "a").err
    assert "no key usage and no critical basic constraints and no subject key identifier" in warnings
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake("a")
    generate("-rotate-ca=trust", *write_plain_root(), error="rename the new root")
    assert "strictly" not in generate("-rotate-ca=trust").err


@pytest.mark.parametrize(("encoding", "line_end"), [("utf-8", "\r\n"), ("utf-8-sig", "\r\n")])
def test_every_input_is_read_as_editors_save_it(generate, encoding, line_end):
    def convert(path):
        path.write_bytes((path.read_text().replace("\n", line_end) + "\n").encode(encoding))

    flags = write_intermediate()
    Path("seal").write_text(f"# The seal\n{SEAL}")
    convert(Path("seal"))
    convert(Path("bundle.pem"))
    generate(*flags, "-seal-config=seal", "a")
    convert(OUT / "cluster.json")
    generate(*flags, "b")
    assert [load_node(host).seals[0].type for host in "ab"] == ["static", "static"]
    handshake("b")


def test_unreadable_input_is_rejected_with_its_cause(generate):
    generate("a", "b")
    Path("ca.der").write_bytes(ssl.PEM_cert_to_DER_cert((OUT / "ca.pem").read_text()))
    generate("-ca-cert=ca.der", error="it is DER")
    generate("-ca-key=out/ca.pem", error="it holds CERTIFICATE")
    (OUT / "cluster.json").write_text('{\n"hosts": ["a",]}')
    generate(error="at line 2")


def test_single_host_has_no_retry_join_until_a_second_is_added(generate):
    generate("a")
    assert not load_node("a").storage.raft.retry_join
    generate("b")
    assert len(load_node("a").storage.raft.retry_join) == 2


def test_removing_a_host_restores_the_files_from_before_it_was_added(generate):
    generate("a", "b")
    files = read_tree()
    generate("c")
    generate("-remove=d", error="not a host")
    generate("-remove=../c", error="invalid host")
    generate("-remove=c", "c", error="both listed and removed")
    generate("-remove=a", "-remove=b", "-remove=c", "d", error="must leave one")
    assert "remove-peer c" in generate("-remove=C.").out
    assert read_tree() == files


def test_removed_host_keeps_its_data_and_edited_files(generate):
    generate("-local", "a", "b")
    for name in ("data/store", "tls.pem"):
        (OUT / "b" / name).write_text("mine")
    assert "b remains" in generate("-remove=b").err
    assert read_tree(OUT / "b").keys() == {"data", "data/store", "logs", "tls.pem", "tls.key"}


DEB = b"!<arch>\n" + b"".join(
    b"%-48s%-10d`\n2.0\n" % (name, size)
    for name, size in ((b"debian-binary", 4), (b"control.tar", 3), (b"data.tar", 4))
)


def build_tarball(member="strongroom-1/install"):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        archive.addfile(tarfile.TarInfo(member))
    return buffer.getvalue()


def test_package_is_copied_to_current_and_later_hosts_and_replaces_the_other_kind(generate):
    for content, name in ((DEB, "strongroom.deb"), (build_tarball(), "strongroom.tar.gz")):
        Path("download").write_bytes(content)
        assert "needs SSH and systemd" in generate("-package=download", "a").out
        Path("download").unlink()
        generate("b")
        packages = {path: data for path, data in read_tree().items() if path.endswith((".deb", ".gz"))}
        assert packages == dict.fromkeys((name, f"a/{name}", f"b/{name}"), content)
    (OUT / "a/strongroom.deb").write_bytes(DEB)
    generate(error="second package")
    (OUT / "strongroom.tar.gz").unlink()
    generate()
    assert not list(OUT.rglob("*.gz"))


def test_truncated_or_unrelated_package_is_rejected(generate):
    for content in (b"", b"<html>", DEB[:-1], DEB[:-70], build_tarball()[:-1], build_tarball("source/Makefile")):
        Path("download").write_bytes(content)
        generate("-package=download", "a", error="download is truncated, or is not")
