"""The hosted script's asynchronous release, on connections that are borrowed from a pool."""

from contextlib import closing

import psycopg2.pool
import pytest
from psycopg_pool import ConnectionPool

from helpers import FOLDER, database, nothing
from pg_lease import Leases

SCRIPT = FOLDER.parent.parent / "sql/lease-hosted-plain.sql"
# A sequence keeps its count although the statement fails.
FAILING_RELEASE = """
    CREATE SEQUENCE calls;
    CREATE OR REPLACE FUNCTION lease_internal.release_async(
        names text[], owners text[], tokens bigint[], is_batch boolean) RETURNS bigint[]
    LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('calls'); RAISE undefined_function; END $$"""


class PsycopgPool(ConnectionPool):
    def __init__(self, dsn):
        super().__init__(dsn, min_size=2, open=True)


class Psycopg2Pool(psycopg2.pool.ThreadedConnectionPool):
    def __init__(self, dsn):
        super().__init__(2, 2, dsn)

    def close(self):
        self.closeall()


@pytest.mark.parametrize("subclass", [PsycopgPool, Psycopg2Pool])
def test_borrowed_connections_try_a_missing_function_only_once(subclass, caplog):
    with (
        database(SCRIPT.read_text()) as db,
        closing(subclass("dbname=other")) as pool,
        Leases(pool) as leases,
    ):
        assert leases.run(["a", "b"], nothing)
        db.execute(FAILING_RELEASE)
        for _ in range(3):
            assert leases.run("a", nothing)
        assert db.execute("SELECT nextval('calls') - 1").fetchone() == (1,)
    assert not caplog.messages
