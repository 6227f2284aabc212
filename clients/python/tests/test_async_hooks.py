"""An AsyncConnectionPool whose connections reach the library with an open transaction."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from psycopg import AsyncConnection, ProgrammingError
from psycopg_pool import AsyncConnectionPool

from helpers import DSN, sql
from pg_lease import aio


class Subclass(AsyncConnectionPool):
    """The library can only borrow from a subclass."""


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


def test_transaction_block_of_the_application_is_not_committed() -> None:
    async def begin(db: AsyncConnection) -> None:
        await blocks.enter_async_context(db.transaction(force_rollback=True))
        await db.execute("INSERT INTO written VALUES (1)")

    async def main() -> None:
        pool = Subclass(DSN, min_size=1, check=begin, open=False)
        async with pool, blocks, aio.Leases(pool) as leases:
            with pytest.raises(ProgrammingError, match="commit"):
                await leases.try_acquire("k")

    blocks = AsyncExitStack()
    asyncio.run(main())
    assert sql("SELECT count(*) FROM written") == 0
