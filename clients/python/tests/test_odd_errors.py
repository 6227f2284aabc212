"""Errors that are false or cannot be printed, and errors in the library's threads."""

import asyncio
from typing import NoReturn

import pytest

from helpers import DSN, nothing, program, sql, state
from pg_lease import Event, Leases, aio


class Unprintable(Exception):
    def __str__(self) -> str:
        raise LookupError("the object is detached")


class Empty(Exception):
    def __len__(self) -> int:
        return 0


def fail_in_thread(error: Exception) -> None:
    def job(_: object) -> NoReturn:
        raise error

    with Leases(DSN) as leases:
        leases.run("k", job, once="key")


def fail_in_task(error: Exception) -> None:
    async def job(_: object) -> NoReturn:
        raise error

    async def main() -> None:
        async with aio.Leases(DSN) as leases:
            await leases.run("k", job, once="key")

    asyncio.run(main())


@pytest.mark.parametrize("kind", [Unprintable, Empty])
@pytest.mark.parametrize("is_async", [False, True])
def test_any_error_of_a_job_fails_its_run(kind: type[Exception], is_async: bool) -> None:
    pytest.raises(kind, fail_in_task if is_async else fail_in_thread, kind())
    assert sql("SELECT ARRAY[state, detail] FROM lease_runs") == ["failed", kind.__name__]
    assert state("k") == "free, released"


def test_events_continue_after_an_unprintable_error(caplog: pytest.LogCaptureFixture) -> None:
    def on_event(event: Event) -> NoReturn:
        kinds.append(event.kind)
        raise Unprintable

    kinds: list[str] = []
    with Leases(DSN, on_event=on_event) as leases:
        assert leases.run("k", nothing)
    assert kinds == ["grant", "release"]
    assert "on_event failed: Unprintable" in caplog.text


def test_log_continues_after_a_filter_has_raised() -> None:
    result = program("""
        import logging, pg_lease

        def needs_request(record):
            if "looks like a period" not in record.getMessage():
                raise LookupError("no request")
            return True

        logging.getLogger("pg_lease").addFilter(needs_request)
        with pg_lease.Leases() as leases:
            assert leases.run([], id)
            assert leases.run("k", id, once="daily")
    """)
    assert "LookupError: no request" in result.stderr
    assert 'key "daily" of lease "k" looks like a period' in result.stderr
