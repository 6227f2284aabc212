"""Work that is done once for a key or a period."""

import asyncio
from datetime import timedelta
from zoneinfo import ZoneInfo

import asyncpg
import psycopg
import pytest

from helpers import database, nothing, python, sql, state
from pg_lease import Error, Lease, Leases, Lost, aio
from pg_lease.testing import lose


def runs():
    return sql("SELECT array_agg(concat_ws(': ', state, detail) ORDER BY attempt) FROM lease_runs")


def fail(lease):
    raise RuntimeError(f"{lease.run_key} {lease.run_attempt} €\0\udc80")


def test_failed_run_is_repeated_until_a_success_or_the_last_attempt(leases):
    pytest.raises(RuntimeError, leases.run, "k", fail, once="key")
    assert not leases.run("k", pytest.fail, once="key")
    assert leases.run("k", nothing, once="key", attempts=3)
    assert not leases.run("k", pytest.fail, once="key", attempts=3, wait=None)
    assert runs() == ["failed: key 1 €\\0\\udc80", "succeeded"]


def test_failure_is_recorded_if_the_database_lacks_a_character_of_its_text():
    with database("CREATE EXTENSION lease", "ENCODING LATIN1 LOCALE 'C'") as db:
        pytest.raises(RuntimeError, Leases("dbname=other").run, "k", fail, once="key")
        assert "\\u20ac" in db.execute("SELECT detail FROM lease_runs").fetchone()[0]


@pytest.mark.parametrize("week", ["1 week", timedelta(weeks=1), 604800])
def test_each_form_of_a_period_gives_the_servers_key(leases, week):
    key = "SELECT lease_period('1 week', 'Asia/Tokyo', '3 h')"
    before = sql(key)
    assert leases.run("k", nothing, once_per=week, zone=ZoneInfo("Asia/Tokyo"), start=10800)
    assert sql("SELECT key FROM lease_runs") in (before, sql(key))


@pytest.mark.parametrize(
    "options, error",
    [
        ({"once_per": 0}, psycopg.DataError),
        ({"once_per": "1 day"}, psycopg.DataError),
        ({"once_per": "1 day", "zone": "Mars/Base"}, psycopg.DataError),
        ({"once": "x" * 256}, psycopg.DataError),
        ({"once": "key", "attempts": 0}, psycopg.DataError),
        ({"once": "key", "once_per": 60}, ValueError),
        ({"zone": "UTC"}, ValueError),
        ({"attempts": 3}, ValueError),
        ({"once": True}, TypeError),
    ],
)
def test_bad_options_fail_before_the_lease_is_taken(leases, options, error):
    pytest.raises(error, leases.run, "k", pytest.fail, wait=None, **options)
    assert state("k") is None


@pytest.mark.parametrize("option", ["once_per", "start"])
@pytest.mark.parametrize(
    "text, remedy",
    [
        *((text, '"1 min" or "1 mon"') for text in ("1M", " 1 M ", "1y 1M", "1M 3h")),
        *((text, '"1h 30min" or "1.5h"') for text in ("1,5h", "0,5 h", "1h30", "1 day 3", "1 5h")),
        ("1,5:00", '"1.5h"'),
        ("1:30 min", '"00:01:30"'),
    ],
)
def test_ambiguous_period_is_refused_with_what_to_write(leases, option, text, remedy):
    options = {"once_per": "2 years", "zone": "UTC", option: text}
    pytest.raises(ValueError, leases.run, "k", pytest.fail, **options).match(remedy)
    pytest.raises(ValueError, aio.Leases().exclusive, "k", **options).match(f'{option}="{text}"')
    assert state("k") is None


@pytest.mark.parametrize(
    "text, meaning",
    [
        *((text, "1 mon") for text in ("1 mon", "1 MONTH", "P1M", "0-1")),
        *((text, "90 min") for text in ("90m", "1h30m", "1H30M", "1.5h", "01:30", "PT1H30M")),
        *((text, "26 h") for text in ("1 day 02:00", "1 02:00:00", "1 day, 2:00:00", "@ 26 hours")),
        *((text, "90 s") for text in ("90", "1m30", "1M30S", "2 min -30 s", " 90 s\r\n")),
        *((text, "3 h") for text in ("3h00", "3h0.0", "0 3h")),
    ],
)
def test_unambiguous_period_keeps_its_meaning(leases, text, meaning):
    assert leases.run("k", nothing, once_per=text, zone="UTC")
    assert sql("SELECT period = %s FROM lease_runs", meaning)


def test_first_example_takes_a_plain_lock():
    assert python("-m", "lock").stdout == "shipping\n"
    assert (state("order-42"), runs()) == ("free, released", None)


def test_unknown_option_gets_its_spelling(leases):
    with pytest.raises(TypeError, match="oncePer: did you mean once_per"):
        leases.run("k", pytest.fail, oncePer=60)


def test_success_that_is_not_on_record_is_a_loss(leases, db):
    def finish_as_failure(lease):
        sql("SELECT lease_run_finish('k', %s, false)", lease.token)

    def roll_back(lease):
        with db.transaction(force_rollback=True):
            lease.finish(db)

    def finish_in_sql(lease):
        sql("SELECT lease_run_finish('k', %s)", lease.token)

    for work in (finish_as_failure, roll_back):
        with pytest.raises(Lost, match="not recorded"):
            leases.run("k", work, once="key", attempts=3)
    assert leases.run("k", finish_in_sql, once="key", attempts=3)
    assert runs() == ["failed", "lost", "succeeded"]


def test_work_that_returns_a_generator_is_no_success(leases):
    def pages(lease):
        yield

    async def returns_pages(lease):
        return pages(lease)

    options = {"once": "key", "attempts": 3}
    pytest.raises(TypeError, leases.run, "k", lambda lease: pages(lease), **options)
    pytest.raises(TypeError, leases.exclusive("k", **options)(lambda: pages(None)))
    pytest.raises(TypeError, asyncio.run, aio.Leases().run("k", returns_pages, **options))
    assert all(run.startswith("failed: the callback returned a generator") for run in runs())
    assert list(leases.exclusive("k")(lambda: (page for page in "ab"))()) == ["a", "b"]


@pytest.mark.parametrize("rollback, outcome", [(False, "succeeded: 3 pages"), (True, "lost")])
def test_finish_follows_a_transaction_that_outlasts_the_work(leases, db, rollback, outcome):
    with db.transaction(force_rollback=rollback):
        assert leases.run("k", lambda lease: lease.finish(db, "3 pages"), once="key")
    leases.close()
    assert (runs(), state("k")) == ([outcome], "free, released")


def test_error_after_a_committed_finish_leaves_the_success():
    async def work(lease):
        db = await asyncpg.connect()
        with pytest.raises(Error, match="needs a transaction"):
            await lease.finish(db)
        async with db.transaction():
            await lease.finish(db)
        await db.close()
        fail(lease)

    pytest.raises(RuntimeError, asyncio.run, aio.Leases().run("k", work, once="key"))
    assert (runs(), state("k")) == (["succeeded"], "free, released")


def test_release_before_finish_records_no_success(leases, db):
    def enter(lease):
        with lease:
            pytest.fail("the end of this block would end the run")

    async def enter_async(lease):
        async with lease:
            pytest.fail("the end of this block would end the run")

    def finish_first(lease):
        with db.transaction():
            lease.finish(db)
        lease.release()
        assert state("k") == "free, released"

    options = {"once": "key", "attempts": 5}
    for work in (Lease.release, enter):
        pytest.raises(Error, leases.run, "k", work, **options)
    for work in (aio.Lease.release, enter_async):
        pytest.raises(Error, asyncio.run, aio.Leases().run("k", work, **options))
    assert leases.run("k", finish_first, **options)
    assert [run.partition(":")[0] for run in runs()] == ["failed"] * 4 + ["succeeded"]


def test_work_that_returns_after_a_loss_is_no_success(leases):
    for work in (lambda _: lose(leases, "k"), lambda _: sql("SELECT lease_break('k')")):
        pytest.raises(Lost, leases.run, "k", work, once="key", attempts=2)
    assert runs() == ["lost", "lost"]


@pytest.mark.parametrize("key, mistake", [("1d", "looks like a period"), ("v1\n", "a line break")])
def test_a_mistaken_key_works_with_one_warning_for_each_call(leases, key, mistake, caplog):
    assert leases.run("job", nothing, once=key)
    assert not leases.run("job", pytest.fail, once=key)
    assert [mistake in message for message in caplog.messages] == [True, True]
