"""Select the CA that issues the listeners' certificates and the roots that are trusted, also during a rotation.

A new root is first trusted, then used, and then the old one is retired. The operator distributes the files after each
step, so that no client sees a certificate whose root it lacks.
"""

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster import certificates
from strongroom_node.cli.new_cluster.certificates import CAChain, PrivateKey
from strongroom_node.cli.new_cluster.directory import InputFile, OutputDirectory
from strongroom_node.cli.new_cluster.settings import (
    CA_FILE,
    CA_KEY_FILE,
    NEXT_CA_KEY_FILE,
    STATE_FILE,
    CARotation,
    ClusterSettings,
)


@dataclass(frozen=True, slots=True)
class CARequest:
    """The values of `-ca-cert`, `-ca-key` and `-rotate-ca`."""

    certificate: InputFile | None
    key: InputFile | None
    step: str


@dataclass(frozen=True, slots=True)
class ListenerCA:
    """The CAs after a run."""

    issuer: CAChain
    key: PrivateKey | None
    """The issuer's key, unless it is offline."""
    trusted: Sequence[CAChain]
    superseded: CAChain | None = None
    """The other CA of a rotation, whose certificates must be replaced."""


def stage_ca(directory: OutputDirectory, settings: ClusterSettings, request: CARequest, now: datetime) -> ListenerCA:
    """Stage the CA's key, the state of its rotation, and every copy of `ca.pem`. Raises UsageFailed or OSError."""
    names = [CA_FILE, *(f"{host}/{CA_FILE}" for host in settings.hosts)]
    # Without its own file, the CA is still known from a node's copy, and must not be replaced by a new one.
    stored = next(filter(None, map(directory.read_input, names)), None)
    if directory.ca_rotation is not None:
        ca = _advance_rotation(directory, directory.ca_rotation, request)
    elif not request.step:
        ca = _load_or_create_ca(directory, stored, request, now)
    elif stored is None:
        raise UsageFailed(f"{directory.path} has no CA to replace; check -out")
    elif request.step != "trust":
        raise UsageFailed("no change of the root CA is in progress; start one with -rotate-ca=trust")
    else:
        old = _parse_chain(stored)
        new = _parse_chain(request.certificate or _generate_ca(directory, NEXT_CA_KEY_FILE, now)[0])
        new.check_successor_of(old)
        new.check_can_issue([host for node in settings.nodes for host in settings.list_names(node)], now)
        ca = _advance_rotation(directory, CARotation(old.pem.decode(), new.pem.decode(), is_new_used=False), request)
    for name in names:
        directory.stage_file(name, b"".join(chain.pem for chain in ca.trusted))
        if request.step and name in directory.edited_files:
            raise UsageFailed(f"{directory.path / name} was edited, so its roots cannot be changed; move it away")
    return ca


def _parse_chain(file: InputFile) -> CAChain:
    return CAChain(file.content, file.name)


def _parse_key(file: InputFile) -> PrivateKey:
    return certificates.parse_key(file.content, file.name)


def _generate_ca(directory: OutputDirectory, key_name: str, now: datetime) -> tuple[InputFile, InputFile]:
    """Stage a key, and return a new root's certificate and that key."""
    key_file = InputFile(key_name, directory.stage_secret(key_name, certificates.generate_key()))
    return InputFile(CA_FILE, certificates.create_ca(_parse_key(key_file), now)), key_file


def _load_or_create_ca(
    directory: OutputDirectory, stored: InputFile | None, request: CARequest, now: datetime
) -> ListenerCA:
    file = request.certificate or stored
    key_file = request.key or directory.read_input(CA_KEY_FILE, is_key=True)
    if file is None:
        if request.key is not None:
            raise UsageFailed("-ca-key needs -ca-cert")
        file, key_file = _generate_ca(directory, CA_KEY_FILE, now)
    chain = _parse_chain(file)
    if stored is not None and not chain.has_same_root(_parse_chain(stored)):
        raise UsageFailed(
            f"{file.name} has another root CA than {stored.name}, which the nodes and clients trust. "
            "To change the root, start with -rotate-ca=trust"
        )
    key = None if key_file is None else _parse_key(key_file)
    if key is not None and not chain.has_key(key):
        raise UsageFailed("the CA's key does not match the first certificate of its chain")
    return ListenerCA(chain, key, [chain])


def _advance_rotation(directory: OutputDirectory, rotation: CARotation, request: CARequest) -> ListenerCA:
    """Apply the requested step. A run without one stays at the current step."""
    if request.step == "trust" and rotation.is_new_used:
        raise UsageFailed("the new root CA is already in use; continue with -rotate-ca=retire, or -rotate-ca=undo")
    if request.step == "retire" and not rotation.is_new_used:
        raise UsageFailed("the nodes' certificates still need the old root CA; first run -rotate-ca=use")
    old, new = _load_rotation_chains(rotation, request.certificate)
    is_new_used = request.step in {"use", "retire"} if request.step else rotation.is_new_used
    issuer, superseded = (new, old) if is_new_used else (old, new)
    stored_keys = [directory.read_input(name, is_key=True) for name in (CA_KEY_FILE, NEXT_CA_KEY_FILE)]
    if request.key is not None and not any(chain.has_key(_parse_key(request.key)) for chain in (old, new)):
        raise UsageFailed(f"{request.key.name} is the key of neither the old CA nor the new one")
    key = _find_key(issuer, [request.key, *stored_keys])
    if request.step == "retire" or (request.step == "undo" and not rotation.is_new_used):
        directory.ca_rotation = None
        _stage_final_key_names(directory, issuer)
        return ListenerCA(issuer, key, [issuer], superseded)
    directory.ca_rotation = CARotation(old.pem.decode(), new.pem.decode(), is_new_used=is_new_used)
    return ListenerCA(issuer, key, [old, new], superseded)


def _load_rotation_chains(rotation: CARotation, requested: InputFile | None) -> tuple[CAChain, CAChain]:
    """Return the old and the new CA. `-ca-cert` may replace the intermediate CAs of either."""
    old = CAChain(rotation.old_pem.encode(), STATE_FILE)
    new = CAChain(rotation.new_pem.encode(), STATE_FILE)
    if requested is None:
        return old, new
    chain = _parse_chain(requested)
    if chain.has_same_root(new):
        return old, chain
    if chain.has_same_root(old):
        return chain, new
    raise UsageFailed(f"{requested.name} has a third root CA; complete the current change, or use -rotate-ca=undo")


def _find_key(chain: CAChain, files: Sequence[InputFile | None]) -> PrivateKey | None:
    for file in filter(None, files):
        with suppress(UsageFailed):  # a corrupt key may be the reason for the rotation
            if chain.has_key(key := _parse_key(file)):
                return key
    return None


def _stage_final_key_names(directory: OutputDirectory, issuer: CAChain) -> None:
    """Make `ca.key` the issuer's key. Another key is not deleted, because its CA may have other uses."""
    for name in (CA_KEY_FILE, NEXT_CA_KEY_FILE):
        file = directory.read_input(name)
        if file is None:
            continue
        if _find_key(issuer, [file]) is None:
            directory.stage_rename(name, f"retired_{hashlib.sha256(file.content).hexdigest()[:16]}.key")
        elif name != CA_KEY_FILE:
            directory.stage_rename(name, CA_KEY_FILE)
