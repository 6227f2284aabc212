"""A role that lacks a function is refused before its job starts, and told the GRANT."""

import asyncio
from contextlib import ExitStack

import psycopg
import psycopg2
import pytest
from psycopg_pool import ConnectionPool

from helpers import FOLDER, database, nothing, sql, until
from pg_lease import Error, Leases, aio

ROLE = '"Night ""Shift"" %s"'
SETTINGS = {"dbname": "other", "user": 'Night "Shift" %s'}
INSTALL = {
    "extension": 'CREATE EXTENSION lease SCHEMA "My Leases"',
    "hosted": (FOLDER.parent.parent / "sql/lease-hosted-plain.sql").read_text(),
}


class Subclass(ConnectionPool):
    """The library borrows from it."""


@pytest.fixture(params=INSTALL)
def admin(request):
    sql(f"CREATE ROLE {ROLE} LOGIN".replace("%", "%%"))
    schema = 'CREATE SCHEMA "My Leases"; GRANT USAGE ON SCHEMA "My Leases" TO PUBLIC'
    with database(f'{schema}; SET search_path = "My Leases"') as db:
        db.execute(INSTALL[request.param])
        yield db
    sql(f"DROP ROLE {ROLE}".replace("%", "%%"))


def connect():
    return psycopg.connect(**SETTINGS)


def grant_in(error):
    assert error.sqlstate == "42501"
    return str(error).removeprefix("the role lacks privileges: run ")


@pytest.mark.parametrize("kind", ["psycopg", "psycopg2", "borrowed"])
def test_printed_grant_is_enough_without_a_restart(admin, kind):
    def await_renewal(lease):
        renewed = "SELECT FROM leases WHERE renewed_at > acquired_at"
        until(lambda: admin.execute(renewed).rowcount)

    admin.execute('REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA "My Leases" FROM PUBLIC')
    admin.execute(f"GRANT EXECUTE ON FUNCTION lease_try, lease_renew, lease_token TO {ROLE}")
    with ExitStack() as stack:
        source = connect if kind == "psycopg" else lambda: psycopg2.connect(**SETTINGS)
        if kind == "borrowed":
            source = stack.enter_context(Subclass(kwargs=SETTINGS, min_size=2))
        leases = stack.enter_context(Leases(source))
        for wait in (0, None):
            refusal = pytest.raises(Error, leases.run, "k", pytest.fail, wait=wait).value
        assert grant_in(refusal) == (
            'GRANT EXECUTE ON FUNCTION "My Leases".lease_recovery_end, "My Leases".lease_release,'
            ' "My Leases".lease_release_each, "My Leases".lease_release_nowait,'
            f' "My Leases".lease_renew_each TO {ROLE}'
        )
        admin.execute(grant_in(refusal))
        assert leases.run("k", await_renewal, ttl=3)
    assert admin.execute("SELECT grants, last_end FROM leases").fetchall() == [(1, "released")]


def test_printed_grant_is_enough_to_release_behind_a_fence(admin):
    admin.execute('REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA "My Leases" FROM PUBLIC')
    admin.execute(f"GRANT EXECUTE ON FUNCTION lease_try, lease_fence TO {ROLE}")
    with Leases(connect) as leases, connect() as db:
        admin.execute(grant_in(pytest.raises(Error, leases.run, "k", pytest.fail).value))
        assert leases.run("k", lambda lease: lease.fence(db), ttl=600)
        db.commit()
        until(lambda: admin.execute("SELECT FROM leases WHERE last_end = 'released'").rowcount)


def test_attempts_that_share_a_batch_are_refused_too(admin):
    async def main():
        async with aio.Leases(connect, connections=1) as leases:
            calls = (leases.run(f"k{number}", pytest.fail) for number in range(20))
            return await asyncio.gather(*calls, return_exceptions=True)

    admin.execute("REVOKE EXECUTE ON FUNCTION lease_renew_each FROM PUBLIC")
    grant = f'GRANT EXECUTE ON FUNCTION "My Leases".lease_renew_each TO {ROLE}'
    assert {grant_in(error) for error in asyncio.run(main())} == {grant}


@pytest.mark.parametrize(
    "function, names, options",
    [("lease_renew_all", ["a", "b"], {}), ("lease_run_finish", "a", {"once": "key"})],
)
def test_only_calls_that_need_a_function_are_refused(admin, function, names, options):
    admin.execute(f"REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC")
    with Leases(connect) as leases:
        assert leases.run("plain", nothing)
        refusal = pytest.raises(Error, leases.run, names, pytest.fail, **options).value
        assert grant_in(refusal) == f'GRANT EXECUTE ON FUNCTION "My Leases".{function} TO {ROLE}'
        admin.execute(grant_in(refusal))
        assert leases.run(names, nothing, **options)


def test_running_job_keeps_its_lease_on_a_connection_that_refuses_new_jobs(admin):
    with Leases(connect) as leases, leases.acquire("k", ttl=6):
        admin.execute("REVOKE EXECUTE ON FUNCTION lease_recovery_end FROM PUBLIC")
        sessions = "FROM pg_stat_activity WHERE usename LIKE 'Night%'"
        admin.execute(f"SELECT pg_terminate_backend(pid, 60000) {sessions}")
        renewed = "SELECT FROM leases WHERE renewed_at > %s"
        since = admin.execute("SELECT now()").fetchone()
        until(lambda: admin.execute(renewed, since).rowcount)
        pytest.raises(Error, leases.run, "new", pytest.fail).match("lacks privileges")
    assert admin.execute("SELECT last_end FROM leases").fetchall() == [("released",)]


def test_overload_of_another_role_causes_no_refusal(admin):
    admin.execute("CREATE FUNCTION lease_renew(int) RETURNS int RETURN 1")
    admin.execute("ALTER FUNCTION lease_renew(int) OWNER TO app")
    admin.execute("REVOKE EXECUTE ON FUNCTION lease_renew(int) FROM PUBLIC")
    with Leases(connect) as leases:
        assert leases.run("k", nothing)
