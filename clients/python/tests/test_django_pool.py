"""Django's own pool. Each test needs a new process, because Django caches what it has looked up."""

from textwrap import dedent

import pytest

from helpers import program

GEVENT = "from gevent import monkey; monkey.patch_all()"
SETUP = """
import asyncio, threading
import django, pg_lease.aio
from django.conf import settings
from django.db import connection, transaction
from django.db.backends.signals import connection_created

def set_up(*apps):
    pool = {"min_size": 1, "max_size": 1, "timeout": 20}
    settings.DATABASES["default"]["OPTIONS"] = {"pool": pool}
    settings.INSTALLED_APPS = apps
    django.setup()

def query(statement):
    return connection.cursor().execute(statement).fetchone()[0]
"""


def django_program(text, prelude=""):
    program(prelude + SETUP + dedent(text))


@pytest.mark.parametrize("prelude", ["", GEVENT], ids=["threads", "gevent"])
def test_first_lease_leaves_the_pool_whole(prelude):
    text = """
        set_up("django.contrib.postgres")
        with pg_lease.Leases(connection).acquire("k"):
            assert query("SELECT true")
    """
    django_program(text, prelude)


def test_first_async_lease_leaves_the_pool_whole():
    django_program("""
        set_up("django.contrib.postgres")
        leases = pg_lease.aio.Leases(connection)
        assert asyncio.run(leases.run("k", lambda _: asyncio.to_thread(query, "SELECT true")))
    """)


def test_failing_receiver_leaves_the_pool_whole():
    django_program("""
        from contextlib import suppress

        def fail(connection, **_):
            if not connection.pool:
                raise LookupError

        set_up("django.contrib.postgres")
        connection_created.connect(fail)
        with suppress(LookupError):
            assert not pg_lease.Leases(connection).try_acquire("k")
        assert query("SELECT true")
    """)


def test_receiver_that_sets_the_applications_role_does_not_change_that_of_leases():
    django_program("""
        def set_role(**_):
            connection.cursor().execute("SET ROLE app")

        set_up("django.contrib.postgres")
        connection_created.connect(set_role)
        with pg_lease.Leases(connection).acquire("k"):
            assert query("SELECT role::text FROM leases WHERE name = 'k'") == "postgres"
    """)


def test_transaction_of_the_connecting_thread_stays_open():
    # The threads that connect also run on_lost callbacks, but no public call chooses the thread.
    django_program("""
        from pg_lease._db.sources import Django

        set_up("django.contrib.postgres")
        with transaction.atomic():
            xid = query("SELECT txid_current()")
            Django(connection).connect(timeout=10)
            assert query("SELECT txid_current()") == xid
    """)


@pytest.mark.parametrize("is_shared", [False, True])
def test_transaction_that_another_greenlet_begins_meanwhile_stays_open(is_shared):
    # If Django is imported before the patch, all greenlets see the same connections.
    text = f"""
        import gevent

        def pause(connection, **_):
            if not connection.pool:
                connecting.set()
                begun.wait()

        set_up()
        if {is_shared}:
            connection.inc_thread_sharing()
        connection.close()  # This makes the main greenlet its owner.
        connecting, begun = threading.Event(), threading.Event()
        connection_created.connect(pause)
        job = gevent.spawn(pg_lease.Leases(connection).run, "k", print)
        connecting.wait()
        with transaction.atomic():
            xid = query("SELECT txid_current()")
            begun.set()
            assert job.get()
            assert query("SELECT txid_current()") == xid
    """
    django_program(text, f"import django.db; {GEVENT}")
