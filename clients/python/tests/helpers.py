"""What the tests share. They need the throw-away server of test/harness/beside-server."""

import os
import subprocess
import sys
import textwrap
import time
from contextlib import contextmanager
from pathlib import Path

import psycopg

# This check is not in conftest.py, because unittest would skip it there.
if "LEASE_SOCKET_DIR" not in os.environ:
    sys.exit(
        "These tests change their server. Run them with:"
        " test/harness/beside-server test/clients/python test"
    )

FOLDER = Path(__file__).parent.parent
DSN = "dbname=jobs client_encoding=UTF8"
ENVIRONMENT = os.environ | {
    "PYTHONPATH": f"{FOLDER}:{FOLDER}/examples:{FOLDER}/tests",
    "DJANGO_SETTINGS_MODULE": "shop.settings",
}
OURS = "FROM pg_stat_activity WHERE application_name = 'tested'"
TESTED = f"{DSN} application_name=tested"


def sql(statement, *arguments):
    with psycopg.connect(DSN, autocommit=True) as db:
        cursor = db.execute(statement, arguments)
        row = cursor.fetchone() if cursor.description else None
        return row and row[0]


def state(name):
    return sql("SELECT concat_ws(', ', state, last_end) FROM leases WHERE name = %s", name)


def fences():
    """Counts the leases that cannot end now. Hosted, lease_waiters has no row for each."""
    count = 0
    with psycopg.connect(DSN, autocommit=True) as db:
        for claim in db.execute("SELECT name, owner FROM leases WHERE state = 'held'").fetchall():
            try:
                with db.transaction(force_rollback=True):
                    db.execute("SELECT lease_release_nowait(%s, %s)", claim)
            except psycopg.errors.LockNotAvailable:
                count += 1
    return count


def until(condition):
    """Waits until a function returns true, or a query returns a row."""
    limit = time.monotonic() + 60
    while not (condition() if callable(condition) else sql(f"SELECT EXISTS ({condition})")):
        assert time.monotonic() < limit, condition
        time.sleep(0.01)


def nothing(lease):
    pass


def python(*arguments):
    """Runs Python, which has to succeed."""
    command = [sys.executable, *arguments]
    result = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=100)
    assert result.returncode == 0, result.stderr
    return result


def program(text):
    return python("-c", textwrap.dedent(text))


@contextmanager
def database(setup, options=""):
    """Gives a connection to the new database `other`."""
    sql(f"CREATE DATABASE other TEMPLATE template0 {options}")
    try:
        with psycopg.connect("dbname=other", autocommit=True) as db:
            db.execute(setup)
            yield db
    finally:
        sql("DROP DATABASE other WITH (FORCE)")
