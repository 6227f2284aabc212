from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import django
import psycopg
import pytest
from django.conf import settings
from shop.settings import DATABASES

from helpers import DSN, TESTED, sql
from pg_lease import Leases
from pg_lease.testing import free_all
from servers import PgBouncer


def pytest_sessionstart():
    settings.configure(DATABASES=DATABASES, ROOT_URLCONF="test_frameworks", ALLOWED_HOSTS=["*"])
    django.setup()
    sql("CREATE TABLE IF NOT EXISTS written (value bigint)")


def pytest_unconfigure(config):
    stats = config.pluginmanager.get_plugin("terminalreporter").stats
    passed, failed, errors = (len(stats.get(kind, [])) for kind in ("passed", "failed", "error"))
    skips = stats.get("skipped", [])
    for report in skips:
        print(f"skipped 1 in clients/python: {report.nodeid}: {report.longrepr[2]}")
    skipped = f", {len(skips)} skipped" if skips else ""
    print(f"{passed} passed, {failed + errors} failed{skipped}")


@pytest.fixture(autouse=True)
def empty_database():
    free_all(Leases(DSN))
    sql("WITH gone AS (DELETE FROM written) SELECT lease_purge('0')")


@pytest.fixture
def leases():
    with Leases(TESTED) as leases:
        yield leases


@pytest.fixture
def db():
    with psycopg.connect(DSN, autocommit=True) as db:
        yield db


@pytest.fixture
def pooled():
    """Gives the DSN of a PgBouncer whose only connection a blocking waiter would occupy."""
    with closing(PgBouncer(pool_size=1)) as pooler:
        yield pooler.dsn


@pytest.fixture
def background():
    threads = ThreadPoolExecutor(32)
    yield threads.submit
    threads.shutdown(wait=False)
