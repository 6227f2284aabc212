"""An AsyncConnectionPool whose connections reach the library with an open transaction."""

import asyncio

import pytest
from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool

from helpers import DSN, sql
from pg_lease import aio


class Subclass(AsyncConnectionPool):
    """The library can only borrow from a subclass."""


class SingleConnectionPool(AsyncConnectionPool):
    """Lends the connection of a test, which rolls everything back at its end."""

    def __init__(self, db: AsyncConnection) -> None:
        super().__init__(DSN, open=False)
        self.db = db

    async def getconn(self, *_: object) -> AsyncConnection:
        return self.db

    async def putconn(self, _: AsyncConnection) -> None:
        pass


async def set_role(db: AsyncConnection) -> None:
    await db.execute("SET ROLE app")


async def assert_that_a_run_commits(pool: AsyncConnectionPool) -> None:
    async def job(_: aio.Lease) -> None:
        assert sql("SELECT role FROM leases WHERE state = 'held'") == "app"

    async with aio.Leases(pool) as leases:
        assert await leases.run("k", job, once="key")
        assert not await leases.run("k", job, once="key")
    assert sql("SELECT state FROM lease_runs") == "succeeded"


@pytest.mark.parametrize(("kind", "limit"), [(Subclass, -1), (AsyncConnectionPool, 3)])
def test_transaction_of_check_is_committed(kind: type[AsyncConnectionPool], limit: int) -> None:
    async def main() -> None:
        async with kind(f"{DSN} user=app", min_size=3, check=set_role, open=False) as pool:
            await pool.wait()
            await assert_that_a_run_commits(pool)

    sql(f"ALTER ROLE app CONNECTION LIMIT {limit}")
    try:
        asyncio.run(main())
    finally:
        sql("ALTER ROLE app CONNECTION LIMIT -1")


def test_transaction_of_configure_is_committed() -> None:
    asyncio.run(assert_that_a_run_commits(AsyncConnectionPool(DSN, configure=set_role, open=False)))


def test_transaction_block_is_reported_but_not_committed(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with await AsyncConnection.connect(DSN) as db, db.transaction(force_rollback=True):
            await db.execute("INSERT INTO written VALUES (1)")
            async with aio.Leases(SingleConnectionPool(db)) as leases, leases.acquire("k", wait=0):
                pass
            await db.execute("INSERT INTO written VALUES (2)")

    asyncio.run(main())
    assert sql("SELECT count(*) FROM written") == 0
    assert "open transaction" in caplog.text
