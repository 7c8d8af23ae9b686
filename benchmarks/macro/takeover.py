"""Measure the time, CPU time and peak memory of `operator takeover` on a synthetic snapshot in Vault's formats."""

import argparse
import gzip
import hashlib
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path

import lmdb
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from support.harness.node import START
from support.samples.certificates import SampleCA
from support.takeover.storage import SourceStorage, encode_protobuf, encode_varint
from support.takeover.tokens import put_lease, put_token

from benchmarks import results
from benchmarks.figures import report_figures
from benchmarks.macro.verify import LAUNCHER

SECONDS_PER_MILLION_MAX = 180.0
MEMORY_MIB_MAX = 300.0
VERSIONS = 3
RECORDS_PER_GROUP = 9
"""A secret and its versions; a token, its lease and its accessor; a secret's lease and its index entry."""

ENTITY_BUCKETS = 256
BATCH_GROUPS = 200
SALT = b"0f6b1c1e-5a0e-4f0b-9c57-3f1d2a7e8b90"


def put_secret(mount, number: int, value_bytes: int) -> None:
    name = f"team{number // 1000}/key{number}"
    created = {1: int(START), 2: 1000}
    versions = [{1: version, 2: {1: created, 4: {1: "token", 2: "create"}}} for version in range(1, VERSIONS + 1)]
    metadata = {1: name, 2: versions, 3: VERSIONS, 5: created, 6: created}
    mount.put(f"b/metadata/{os.urandom(40).hex()}", encode_protobuf(metadata))
    for version in range(1, VERSIONS + 1):
        digest = hashlib.sha256(SALT + f"{name}|{version}".encode()).hexdigest()
        body = f'{{"username":"application","password":"{os.urandom(value_bytes // 2).hex()}"}}'
        mount.put(f"b/versions/{digest[:3]}/{digest[3:]}", encode_protobuf({1: body, 2: created}))


def put_token_with_lease(storage: SourceStorage, number: int) -> None:
    lifetime = time.time() - START + 86_400
    token = put_token(storage, expires_in=lifetime, display_name="token", meta={"job": str(number)})
    storage.put(f"sys/token/accessor/{os.urandom(32).hex()}", {"token_id": token})
    internal = {"secret_type": "creds", "username": f"v-app-{number}", "role": "app", "db_name": "main"}
    lease_id = put_lease(storage, "database/creds/app", internal, token, expires_in=lifetime)
    storage.put(f"sys/expire/token/{os.urandom(32).hex()}/{os.urandom(32).hex()}", lease_id.encode())


def iter_mixed_groups(storage: SourceStorage, records: int, value_bytes: int) -> Iterator[None]:
    mount = storage.mount("secret/", "kv", options={"version": "2"})
    mount.put("b/salt", SALT)
    database = storage.mount("database/", "database")
    details = {"connection_url": "postgresql://vault:x@127.0.0.1:1/app"}
    config = {"plugin_name": "postgresql-database-plugin", "connection_details": details, "allowed_roles": ["app"]}
    database.put("config/main", config)
    for number in range(max(records // RECORDS_PER_GROUP, 1)):
        put_secret(mount, number, value_bytes)
        put_token_with_lease(storage, number)
        yield


def iter_certificates(storage: SourceStorage, records: int, _value_bytes: int) -> Iterator[None]:
    """Put certificates with the extensions that Vault's default role gives them."""
    ca = SampleCA(now=time.time())
    mount = storage.mount("pki/", "pki")
    mount.put("config/ca_bundle", {"certificate": ca.pem, "private_key": ca.key_pem})
    public_key = rsa.generate_private_key(65537, 2048).public_key()
    extensions = (
        x509.KeyUsage(True, False, True, False, True, False, False, False, False),
        x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.SERVER_AUTH, x509.ExtendedKeyUsageOID.CLIENT_AUTH]),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(ca.key.public_key()),
    )
    for number in range(records):
        name = f"web-{number}.team{number % 1000}.example.test"
        serial = x509.random_serial_number()
        start = datetime.now(UTC) - timedelta(seconds=number)
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        builder = x509.CertificateBuilder(
            ca.certificate.subject, subject, public_key, serial, start, start + timedelta(90)
        )
        key_id = x509.SubjectKeyIdentifier(os.urandom(20))
        for extension in (*extensions, key_id, x509.SubjectAlternativeName([x509.DNSName(name)])):
            builder = builder.add_extension(extension, critical=False)
        certificate = builder.sign(ca.key, hashes.SHA256())
        mount.put(f"certs/{serial.to_bytes(20).hex('-')}", certificate.public_bytes(serialization.Encoding.DER))
        yield


def iter_entity_buckets(storage: SourceStorage, records: int, _value_bytes: int) -> Iterator[None]:
    """Put entities with one alias each, as logins create them."""
    accessor = storage.mount("auth/userpass/", "userpass").accessor
    mount = storage.mount("identity/", "identity")
    created = {1: int(START), 2: 1000}
    for bucket in range(ENTITY_BUCKETS):
        items = []
        for number in range(bucket, records, ENTITY_BUCKETS):
            entity_id = str(uuid.uuid4())
            alias = {1: str(uuid.uuid4()), 2: entity_id, 3: "userpass", 4: accessor, 5: "auth/userpass/"}
            alias |= {7: f"user-{number}", 8: created, 9: created, 11: "root"}
            entity = {1: alias, 2: entity_id, 3: f"entity_{entity_id[:18]}", 5: created, 6: created}
            entity |= {9: f"packer/buckets/{bucket}", 12: "root"}
            items.append({1: entity_id, 2: {1: "type.googleapis.com/identity.Entity", 2: entity}})
        mount.put(f"packer/buckets/{bucket}", encode_protobuf({2: items}))
        yield


KINDS = {"mixed": iter_mixed_groups, "certificates": iter_certificates, "entities": iter_entity_buckets}
"""The generators of the source's records. Each yields after it has put a few of them."""


def write_state(storage: SourceStorage, groups: Iterator[None], directory: Path) -> None:
    """Write `state.bin`. A temporary LMDB sorts the records, so that they need not fit in memory."""
    with closing(lmdb.open(str(directory / "sorted"), map_size=1 << 40, sync=False)) as environment:
        while list(islice(groups, BATCH_GROUPS)):
            with environment.begin(write=True) as transaction:
                transaction.cursor().putmulti((key.encode(), value) for key, value in storage.records.items())
            storage.records.clear()
        with environment.begin() as transaction, (directory / "state.bin").open("wb") as file:
            for key, value in transaction.cursor():
                message = encode_protobuf({1: key, 2: value})
                file.write(encode_varint(len(message)) + message)
    shutil.rmtree(directory / "sorted")


def write_snapshot(records: int, value_bytes: int, directory: Path, kind: str = "mixed") -> list[str]:
    """Write `backup.snap`, and return its unseal keys."""
    storage = SourceStorage()
    write_state(storage, KINDS[kind](storage, records, value_bytes), directory)
    (directory / "meta.json").write_text('{"Index":7}')
    checksums = b""
    for name in ("meta.json", "state.bin"):
        with (directory / name).open("rb") as file:
            checksums += f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {name}\n".encode()
    (directory / "SHA256SUMS").write_bytes(checksums)
    (directory / "SHA256SUMS.sealed").write_bytes(storage.wrap(checksums))
    with gzip.open(directory / "backup.snap", "wb", 1) as file, tarfile.open(fileobj=file, mode="w|") as archive:
        for name in ("meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"):
            archive.add(directory / name, name)
            (directory / name).unlink()
    return storage.shares


def measure_command(directory: Path, shares: list[str]) -> tuple[float, float, float]:
    """Return the command's seconds, CPU seconds and peak MiB. Without consents, it fails if it omits any record."""
    config = directory / "server.hcl"
    config.write_text(f'storage "file" {{ path = "{directory}/data" }}\nlistener "tcp" {{ tls_disable = true }}\n')
    program = Path(sys.executable).with_name("strongroom")
    command = (program, "operator", "takeover", "-yes", f"-config={config}", f"-from-snapshot={directory}/backup.snap")
    environment = {**os.environ, "HOME": str(directory), "TMPDIR": str(directory)}
    start_time = time.monotonic()
    launcher = (sys.executable, "-c", LAUNCHER, *command)
    cpu_seconds, kibibytes = subprocess.check_output(
        launcher, env=environment, input="\n".join(shares), text=True
    ).split()
    return time.monotonic() - start_time, float(cpu_seconds), int(kibibytes) / 1024


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks takeover", description=__doc__)
    parser.add_argument("--records", type=int, default=100_000, help="the number of source records")
    parser.add_argument("--kind", choices=KINDS, default="mixed", help="what the records are")
    parser.add_argument("--value-bytes", type=int, default=64, help="the size of each KV version")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        shares = write_snapshot(options.records, options.value_bytes, directory, options.kind)
        seconds, cpu_seconds, mebibytes = measure_command(directory, shares)
        snapshot_bytes = (directory / "backup.snap").stat().st_size
    millions = max(options.records / 1e6, snapshot_bytes / (2 << 30))  # 2 GiB may take as long as a million records
    figures = [
        ("Snapshot file, MB", snapshot_bytes / 1e6, 0.0),
        ("Takeover, s", seconds, SECONDS_PER_MILLION_MAX * millions),
        ("Takeover, s of CPU", cpu_seconds, 0.0),
        ("Peak memory, MiB", mebibytes, MEMORY_MIB_MAX),
    ]
    groups = options.records // RECORDS_PER_GROUP
    method = (
        f"The CLI converts, verifies and writes {options.records:,} records: {groups:,} KV v2 secrets with {VERSIONS} "
        f"versions of {options.value_bytes:,} bytes, and as many tokens and database leases; startup is included."
    )
    if options.kind != "mixed":
        method = f"The CLI converts, verifies and writes {options.records:,} {options.kind}; startup is included."
    name = "takeover" if options.kind == "mixed" else f"takeover-{options.kind}"
    return report_figures(name, "Taking over a snapshot", method, machine, figures, write=not options.no_write)
