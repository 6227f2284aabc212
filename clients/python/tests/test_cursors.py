"""Every call that takes the application's connection works with each cursor class of psycopg."""

import asyncio

import psycopg
import pytest

from helpers import DSN, fences, sql
from pg_lease import Leases, aio

TEXT = "100% of $1 and %(name)s"


@pytest.mark.parametrize("factory", [psycopg.RawCursor, psycopg.ClientCursor])
def test_cursor_factory(leases: Leases, factory: type) -> None:
    with psycopg.connect(DSN, autocommit=True, cursor_factory=factory) as db:
        for names in (["a"], ["b", TEXT]):
            with leases.acquire(names) as lease:
                lease.set_note(db, TEXT)
                assert sql("SELECT min(note) FROM leases") == TEXT
                with db.transaction():
                    lease.fence(db)
                    assert fences() == len(names)
        with leases.acquire("leader") as lease:
            assert not lease.hand_over(db)
        with db.transaction():
            leases.run("job", lambda lease: lease.finish(db, TEXT), once="key")
    assert sql("SELECT detail FROM lease_runs WHERE state = 'succeeded'") == TEXT


@pytest.mark.parametrize("factory", [psycopg.AsyncRawCursor, psycopg.AsyncClientCursor])
def test_async_cursor_factory(factory: type) -> None:
    async def main() -> None:
        db = await psycopg.AsyncConnection.connect(DSN, autocommit=True, cursor_factory=factory)
        async with db, aio.Leases() as leases:
            async with leases.acquire("leader") as lease:
                await lease.set_note(db, TEXT)
                assert sql("SELECT min(note) FROM leases") == TEXT
                async with db.transaction():
                    await lease.fence(db)
                    assert fences() == 1
                assert not await lease.hand_over(db)
            async with db.transaction():
                await leases.run("job", lambda lease: lease.finish(db, TEXT), once="key")

    asyncio.run(main())
    assert sql("SELECT detail FROM lease_runs WHERE state = 'succeeded'") == TEXT
