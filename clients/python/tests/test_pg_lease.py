"""Runs the examples, and shows what the scenarios of clients/conformance leave out.

Needs a database `jobs` with the extension, on the server of PGHOST.
"""

import asyncio
import contextlib
import importlib
import subprocess
import sys
import threading
import time
import unittest
from datetime import timedelta
from typing import Any
from unittest import mock

import asyncpg
import psycopg
from psycopg.rows import dict_row

import recipes
from helpers import DSN, ENVIRONMENT, FOLDER, fences, sql, state, until
from pg_lease import Error, Leases, Lost, NotAcquired, aio


class Examples(unittest.TestCase):
    def test_1_job(self) -> None:
        command = [sys.executable, "-m", "report"]
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as job:
            try:
                until("SELECT FROM lease_runs WHERE succeeded")
            finally:
                job.terminate()
            self.assertEqual(job.communicate()[0], "page 1\npage 2\npage 3\n")
        self.assertEqual(job.returncode, 0)
        self.assertEqual(state("daily-report"), "free, released")
        self.assertEqual(sql("SELECT state FROM lease_runs"), "succeeded")

    def test_2_fence(self) -> None:
        def send(db: psycopg.Connection[Any], invoice: int) -> None:
            db.execute("INSERT INTO written VALUES (%s)", (invoice,))

        recipes.send_invoices(range(3), send)
        self.assertEqual(sql("SELECT count(*) FROM written"), 3)

    def test_3_leader(self) -> None:
        steps = 0

        def lead() -> None:
            nonlocal steps
            steps += 1
            if steps == 1:
                sql("SELECT lease_break('leader')")

        def stopping() -> bool:
            return steps == 60 or bool(sql("SELECT grants > 1 FROM leases WHERE name = 'leader'"))

        with self.assertLogs() as logs:
            recipes.be_leader(lead, stopping)
        self.assertRegex(logs.output[-1], 'another process may lead now: lost lease "leader"')
        self.assertEqual(sql("SELECT grants FROM leases WHERE name = 'leader'"), 2)

    def test_4_several(self) -> None:
        fenced = []

        def transfer(db: psycopg.Connection[Any], *accounts: int) -> None:
            fenced.append(fences())

        with Leases(DSN).acquire("account-42"):
            recipes.lock_both_accounts(transfer)
        self.assertEqual(fenced, [])
        recipes.lock_both_accounts(transfer)
        self.assertEqual(fenced, [2])
        self.assertEqual(state("account-17"), "free, released")

    def test_5_asyncio(self) -> None:
        async def serve(lease: aio.Lease) -> None:
            sql("SELECT lease_break('leader')")
            await asyncio.sleep(60)

        with self.assertRaises(Lost):
            asyncio.run(recipes.lead_in_event_loop(serve))

    def test_6_on_lost(self) -> None:
        def break_during_statement() -> None:
            until("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
            sql("SELECT lease_break('long')")

        breaker = threading.Thread(target=break_during_statement)
        with psycopg.connect(DSN) as db, self.assertRaises(Lost):
            with Leases(DSN).acquire("long", ttl=6) as lease:
                lease.on_lost(db.cancel)
                breaker.start()
                with self.assertRaises(psycopg.errors.QueryCanceled):
                    db.execute("SELECT pg_sleep(20)")
        breaker.join()

    def test_7_hand_over(self) -> None:
        def lead() -> None:
            successor.start()  # fails in a second step
            until("SELECT FROM lease_waiters WHERE name = 'leader'")

        work = mock.Mock()
        successor = threading.Thread(target=Leases(DSN).run, args=("leader", work, 30, 60))
        with self.assertNoLogs("pg_lease"):
            recipes.lead_until_a_successor_waits(lead, lambda: True)
        successor.join()
        work.assert_called_once()


class Calls(unittest.TestCase):
    def test_times(self) -> None:
        leases = Leases(DSN)
        for ttl, wait, grace in ((0.5, 1, 0), (30, -1, 0), (30, 1, 16), (30, 1, -1)):
            with self.subTest((ttl, wait, grace)), self.assertRaises(ValueError):
                leases.acquire("times", ttl, wait, grace=grace)
        with leases.acquire("times", timedelta(minutes=1), keep=timedelta(minutes=2)) as lease:
            ttl = sql("SELECT ttl FROM dist_lock WHERE name = 'times'")
            self.assertEqual(ttl, timedelta(minutes=1))
            lease.sleep(timedelta(milliseconds=1))
        with self.assertRaises(NotAcquired) as refusal:
            leases.acquire("times", wait=timedelta(milliseconds=1))
        self.assertEqual(
            str(refusal.exception),
            'not available: lease "times"'
            " (query the view leases to see if it is held)",
        )

    def test_names_and_tokens(self) -> None:
        leases = Leases(DSN)
        with leases.acquire(["b", 'a"\\ {,', "b"], keep=60) as lease:
            self.assertEqual(list(lease.tokens), ['a"\\ {,', "b"])
            self.assertEqual(lease.tokens["b"], sql("SELECT token FROM leases WHERE name = 'b'"))
            self.assertRaisesRegex(Error, r"use lease\.tokens", lambda: lease.name)
        self.assertIsNone(leases.try_acquire("b"))  # because of keep
        with leases.acquire(["c"]) as lease:
            self.assertEqual({lease.name: lease.token}, lease.tokens)
        with leases.acquire([]) as lease:
            self.assertEqual(lease.tokens, {})

    def test_note(self) -> None:
        note = "SELECT note FROM leases WHERE name = %s"
        with psycopg.connect(DSN, row_factory=dict_row) as db:
            with Leases(DSN).acquire(["noted", "too"]) as lease:
                lease.set_note(db, "40 %")
                db.commit()
                self.assertEqual((sql(note, "noted"), sql(note, "too")), ("40 %", "40 %"))
                lease.set_note(db, None)
                db.commit()
                self.assertIsNone(sql(note, "too"))
            self.assertRaises(Lost, lease.set_note, db, "late")

    def test_release_all(self) -> None:
        leases = Leases(DSN)
        names = [" ", "NULL", "%s\"\\ {,}'\n", "plain", "€"]
        sql("SELECT lease_try_all(%s::text[], 'dead', '10 min')", names)
        self.assertCountEqual(leases.release_all("dead"), names)
        self.assertEqual(leases.release_all("dead"), [])
        self.assertRaises(psycopg.DataError, leases.release_all, "")
        with self.assertRaisesRegex(Error, "lease is not installed in this database"):
            Leases("dbname=template1").release_all("dead")

    def test_released_lease_is_lost(self) -> None:
        with Leases(DSN).acquire("released") as lease:
            self.assertFalse(lease.lost)
        self.assertRaisesRegex(Lost, "this process already released it", lease.check)

    def test_forgotten_lease_is_released(self) -> None:
        lease = Leases(DSN).try_acquire("forgotten")
        self.assertIsNotNone(lease)
        warning = 'lease "forgotten" was not released: use "with"'
        with self.assertWarnsRegex(ResourceWarning, warning):
            del lease
        Leases(DSN).acquire("forgotten", wait=5).__exit__(None, None, None)

    def test_program_that_ends_releases(self) -> None:
        program = f"import pg_lease; lease = pg_lease.Leases('{DSN}').acquire('exit')"
        subprocess.run([sys.executable, "-c", program], cwd=FOLDER, check=True)
        self.assertEqual(state("exit"), "free, released")


class HandOver(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(psycopg.connect(DSN, autocommit=True, row_factory=dict_row))

    def test_hand_over_to_a_named_successor_is_no_loss(self) -> None:
        on_lost = mock.Mock()
        with self.assertNoLogs("pg_lease"), Leases(DSN).acquire("named") as lease:
            lease.on_lost(on_lost)
            self.assertTrue(lease.hand_over(self.db, "next"))
            self.assertRaisesRegex(Lost, "this process handed it over", lease.check)
            self.assertRaisesRegex(Lost, "this process handed it over", lease.hand_over, self.db)
        on_lost.assert_not_called()
        self.assertEqual(sql("SELECT owner FROM leases WHERE name = 'named'"), "next")

    def test_refused_hand_over_keeps_the_lease(self) -> None:
        with Leases(DSN).acquire(["one", "two"]) as lease:
            self.assertRaisesRegex(Error, "single lease", lease.hand_over, self.db)
        with Leases(DSN).acquire("kept") as lease:
            self.assertFalse(lease.hand_over(self.db))
            self.assertRaises(psycopg.DataError, lease.hand_over, self.db, "")
            with self.db.transaction():
                self.assertRaisesRegex(Error, "autocommit", lease.hand_over, self.db, "next")
            with self.db.pipeline():
                self.assertRaisesRegex(Error, "autocommit", lease.hand_over, self.db, "next")
            self.db.autocommit = False
            self.assertRaisesRegex(Error, "autocommit", lease.hand_over, self.db, "next")

    def test_hand_over_with_psycopg2(self) -> None:
        db = importlib.import_module("psycopg2").connect(DSN)
        db.autocommit = True
        with contextlib.closing(db), Leases(DSN).acquire("psycopg2") as lease:
            with db:
                self.assertRaisesRegex(Error, "autocommit", lease.hand_over, db, "next")
            self.assertFalse(lease.hand_over(db))
            self.assertTrue(lease.hand_over(db, "next"))


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def test_fence_of_asyncpg(self) -> None:
        db = await asyncpg.connect(database="jobs")
        with self.assertRaises(Lost):
            async with await aio.Leases(DSN).acquire("asyncpg") as lease:
                async with db.transaction():
                    await lease.fence(db)
                    self.assertEqual(fences(), 1)
                await lease.set_note(db, "here")
                self.assertEqual(sql("SELECT note FROM leases WHERE name = 'asyncpg'"), "here")
                sql("SELECT lease_break('asyncpg')")
                async with db.transaction():
                    await lease.fence(db)
        await db.close()

    async def test_error_of_the_task_is_not_followed_by_a_cancel(self) -> None:
        is_clean = False
        db = await psycopg.AsyncConnection.connect(DSN)
        with self.assertRaises(Lost):
            async with await aio.Leases(DSN).acquire("cleanup") as lease:
                sql("SELECT lease_break('cleanup')")
                try:
                    await lease.fence(db)
                finally:
                    await asyncio.sleep(0.2)
                    is_clean = True
        self.assertTrue(is_clean)
        await db.close()

    async def test_cancel_by_others(self) -> None:
        async def work(lease: aio.Lease) -> None:
            started.set()
            await asyncio.sleep(60)

        started = asyncio.Event()
        task = asyncio.create_task(aio.Leases(DSN).run("cancelled", work))
        await started.wait()
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertEqual(state("cancelled"), "free, released")

    async def test_cancel_before_the_call_takes_no_lease(self) -> None:
        async def cancelled() -> None:
            task.cancel()
            # A busy event loop gives the threads of the library time to ask the server.
            asyncio.get_running_loop().call_soon(time.sleep, 0.3)
            await aio.Leases(DSN).try_acquire("too late")

        task = asyncio.create_task(cancelled())
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertEqual(sql("SELECT count(*) FROM leases WHERE name = 'too late'"), 0)

    async def test_hand_over_cancels_no_task(self) -> None:
        leases = aio.Leases(DSN)
        for db in (
            await asyncpg.connect(database="jobs"),
            await psycopg.AsyncConnection.connect(DSN, autocommit=True),
        ):
            async with await leases.acquire("task") as lease:
                async with db.transaction():
                    with self.assertRaisesRegex(Error, "autocommit"):
                        await lease.hand_over(db, "next task")
                self.assertFalse(await lease.hand_over(db))
                self.assertTrue(await lease.hand_over(db, "next task"))
                await asyncio.sleep(0.2)
                self.assertRaisesRegex(Lost, "this process handed it over", lease.check)
            self.assertEqual(await leases.release_all("next task"), ["task"])
            await db.close()

    async def test_cancelled_hand_over_is_a_loss(self) -> None:
        db = await asyncpg.connect(database="jobs")
        reason = "your hand-over may have succeeded, so stop using the lease"
        with self.assertRaisesRegex(Lost, reason):
            async with await aio.Leases(DSN).acquire("interrupted") as lease:
                call = asyncio.create_task(lease.hand_over(db, "next"))
                await asyncio.sleep(0)  # starts the call
                call.cancel()
                await asyncio.sleep(60)
        db.terminate()
