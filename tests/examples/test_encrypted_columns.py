"""The recipes of "Encrypt data" for columns and pools, in SQLAlchemy and Django under Gunicorn, on three nodes.

Both applications share one PostgreSQL table. SQLAlchemy's caches its keys, and Django's lets the server encrypt.
"""

import itertools
import json
import os
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import psycopg2
import pytest
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.manual import PROJECT, executed_blocks, find_step, run_steps
from support.harness.polling import wait_for
from support.servers.databases.application_database import CREATE_USER, running_application_database
from support.servers.server import clean_environment, free_port, stop

PAGE = PROJECT / "docs/developers/encryption.md"
TTL_SECONDS = 90
"""The leases are never extended. A third of this time outlasts the outage, the nodes' start and the client's backoff."""
OUTAGE_SECONDS = 10
CACHE_SECONDS = 60
"""Half of this time outlasts the outage and the start of the nodes."""

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.real_exec, pytest.mark.timeout(900)]

PRELUDE = """
import atexit, json, os
from strongroom_client import BlockingClient, NotFound, approle

vault = BlockingClient(os.environ["NODES"].split(), login=approle(role_id_file="role-id", secret_id_file="secret-id"))
atexit.register(vault.close)
transit = vault.transit(cache_seconds=int(os.environ["CACHE_SECONDS"]))
transit.index("email-index", b"the parent has a connection and a key when it forks")
vault.credentials("database/creds/clinic")
"""
WSGI = """
def application(environment, start_response):
    _, operation, argument = environment["PATH_INFO"].split("/")
    try:
        result = handle(operation, argument)
    except NotFound:
        result = "erased"
    start_response("200 OK", [])
    return [json.dumps({"result": result, "pid": os.getpid(), "user": vault.credentials("database/creds/clinic")["username"]}).encode()]
"""
SQLALCHEMY_HANDLER = """
def handle(operation, argument):
    if operation == "rewrap":
        return rewrap_patients(42, int(argument))
    with Session(engine) as session, session.begin():
        if operation == "add":
            session.add(Patient(tenant=42, email=argument))
        patient = find_patient(session, 42, argument)
        return patient and patient.email
"""
DJANGO_SETTINGS = """
import django
from django.conf import settings
database = dict(ENGINE="clinic.database", NAME="app", HOST="127.0.0.1", CONN_MAX_AGE={recycle}, CONN_HEALTH_CHECKS=True)
settings.configure(DATABASES=dict(default=database | dict(PORT={port})), INSTALLED_APPS=["clinic"])
django.setup()
from clinic.models import *
from django.db import close_old_connections

def handle(operation, argument):
    close_old_connections()  # as Django does for each request
    if operation == "all":
        rows = Patient.objects.values_list("email_ciphertext", flat=True).iterator(chunk_size=10)
        return [email.decode() for email in transit.decrypt_many("tenant-42", ((row, b"patients.email") for row in rows))]
    if operation == "add":
        Patient.objects.create(email=argument, tenant=42)
    patient = find_patient(42, argument)
    return patient and patient.email
"""


def read_code(fragment, replacements=None):
    step = find_step(PAGE, fragment).substitute(replacements or {})
    executed_blocks.add(step.source)
    return step.commands


def write_applications(directory, port):
    recycle = TTL_SECONDS // 8
    pool = read_code("create_engine", {"db.example.com/clinic": f"127.0.0.1:{port}/app", "400": recycle})
    files = {
        "common.py": PRELUDE + read_code("class EncryptedEmail"),
        "sqlalchemy_app.py": read_code("DeclarativeBase")
        + pool
        + read_code("rewrap_patients")
        + SQLALCHEMY_HANDLER
        + WSGI,
        "django_app.py": DJANGO_SETTINGS.format(port=port, recycle=recycle) + WSGI,
        "clinic/models.py": read_code("models.Model"),
        "clinic/database/base.py": read_code("DatabaseWrapper"),
    }
    (directory / "clinic/database").mkdir(parents=True)
    for name, code in files.items():
        (directory / name).write_text(code if name == "common.py" else f"from common import *\n{code}")


class Application:
    def __init__(self, name, directory, environment):
        self.address = f"127.0.0.1:{free_port()}"
        self.log = directory / f"{name}.txt"
        self.pids_by_user = {}
        command = [sys.executable, "-m", "gunicorn", "--preload", "--workers=2", "--threads=2", "--timeout=120"]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*command, f"--bind={self.address}", f"{name}:application"],
                cwd=directory,
                env=clean_environment(directory, environment),
                stdout=log,
                stderr=log,
            )

    def is_listening(self):
        assert self.process.poll() is None, self.log.read_text()
        return "Listening at" in self.log.read_text()

    def call(self, operation, argument):
        try:
            with urllib.request.urlopen(f"http://{self.address}/{operation}/{argument}", timeout=120) as response:
                reply = json.load(response)
        except urllib.error.HTTPError as error:
            error.close()
            raise AssertionError(self.log.read_text()[-4000:]) from None
        self.pids_by_user.setdefault(reply["user"], set()).add(reply["pid"])
        return reply["result"]


@contextmanager
def adding_patients(applications, emails):
    """Add patients through each application, and find each through the next one, until the block ends."""
    is_stopped = threading.Event()

    def add_patients(writer, reader):
        while not is_stopped.wait(0.3):
            email = f"{os.urandom(6).hex()}@example.com"
            assert writer.call("add", email) == reader.call("find", email.upper()) == email
            emails.append(email)

    with ThreadPoolExecutor() as threads:
        pairs = itertools.product(applications, repeat=2)
        loops = [threads.submit(add_patients, *pair) for pair in pairs]

        def wait_for_progress(condition=lambda: True):
            goal = len(emails) + 10
            wait_for(lambda: any(loop.done() for loop in loops) or (len(emails) >= goal and condition()), seconds=300)
            for loop in loops:
                assert not loop.done(), loop.exception()

        try:
            wait_for_progress()
            yield wait_for_progress
            wait_for_progress()
        finally:
            is_stopped.set()
    for loop in loops:
        loop.result()


def query(database, statement):
    with closing(psycopg2.connect(database.server.url)) as connection, connection, connection.cursor() as cursor:
        cursor.execute(statement)
        return [row[0] for row in cursor] if cursor.description else []


def list_users(database):
    return set(query(database, "SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'"))


def set_up_server(cluster, database, directory):
    def post(path, body=None):
        return cluster.root(cluster.leader(), "POST", path, body)

    query(
        database,
        "CREATE TABLE patients (id serial PRIMARY KEY, tenant int, email_ciphertext text, email_index text UNIQUE);"
        "GRANT ALL ON patients, patients_id_seq TO app",
    )
    post("sys/mounts/database", {"type": "database"})
    database.connect(post, "database", "clinic", "manager")
    ttls = {"default_ttl": TTL_SECONDS, "max_ttl": TTL_SECONDS}
    post("database/roles/clinic", {"db_name": "clinic", "creation_statements": f"{CREATE_USER} IN ROLE app", **ttls})
    rules = 'path "database/creds/clinic" { capabilities = ["read"] }\n'
    rules += 'path "sys/leases/revoke/database/creds/clinic/*" { capabilities = ["update"] }'
    post("sys/policies/acl/database", {"policy": rules})
    post("sys/auth/approle", {"type": "approle"})
    post("auth/approle/role/clinic", {"token_policies": "clinic,clinic-cache,database", "role_id": "clinic"})
    (directory / "role-id").write_text("clinic")
    (directory / "secret-id").write_text(post("auth/approle/role/clinic/secret-id").data["secret_id"])


def test_sqlalchemy_and_django_serve_through_a_failover_an_outage_and_the_life_of_a_key(tmp_path):
    with ExitStack() as stack:
        cluster = stack.enter_context(running_tls_cluster(tmp_path / "cluster"))
        database = stack.enter_context(running_application_database())

        def run_page(*fragments):
            variables = {"VAULT_ADDR": cluster.leader().address, "VAULT_TOKEN": cluster.token}
            run_steps([find_step(PAGE, fragment) for fragment in fragments], tmp_path, variables)

        run_page("secrets enable", "exportable=true")
        set_up_server(cluster, database, tmp_path)
        write_applications(tmp_path, database.server.port)
        nodes = " ".join(node.tls_address for node in (cluster.leader(), *cluster.standbys()))
        applications = []
        for name, seconds in (("sqlalchemy_app", CACHE_SECONDS), ("django_app", 0)):
            variables = {"NODES": nodes, "VAULT_CACERT": str(cluster.ca_file), "CACHE_SECONDS": str(seconds)}
            applications.append(Application(name, tmp_path, variables))
            stack.callback(stop, applications[-1].process)
        for application in applications:
            wait_for(application.is_listening)
        cached, uncached = applications
        emails = []

        with adding_patients(applications, emails) as wait_for_progress:
            wait_for_progress(lambda: all(len(each.pids_by_user) >= 2 for each in applications))
            first_users = list_users(database)
            leader = cluster.leader()
            cluster.kill(leader)
            wait_for_progress()
            cluster.start(leader)
            run_page("/rotate")
            wait_for_progress(lambda: not first_users & list_users(database))
        with adding_patients([cached], emails) as wait_for_progress:
            for node in cluster:
                cluster.kill(node)
            outage_end = time.monotonic() + OUTAGE_SECONDS
            wait_for_progress(lambda: time.monotonic() >= outage_end)
            with ThreadPoolExecutor() as threads:
                list(threads.map(cluster.start, cluster))
            cluster.leader()
        assert all(len(pids) == 1 for each in applications for pids in each.pids_by_user.values())

        assert cached.call("rewrap", 2) > 0
        assert cached.call("rewrap", 2) == 0
        run_page("min_decryption_version")
        assert sorted(uncached.call("all", "")) == sorted(emails)
        assert not query(database, "SELECT id FROM patients WHERE patients::text LIKE '%@example.com%'")

        run_page("soft-delete")
        assert uncached.call("find", emails[0]) == "erased"
        wait_for(lambda: cached.call("find", emails[0]) == "erased")
        assert [stop(application.process) for application in applications] == [0, 0]
        wait_for(lambda: not list_users(database), lambda: list_users(database), seconds=10)
        assert not [
            application.log.read_text() for application in applications if "Traceback" in application.log.read_text()
        ]
