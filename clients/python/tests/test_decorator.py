"""What `exclusive` may decorate, and in which order."""

import asyncio
import functools
from unittest import mock

import click
import django.tasks
import dramatiq
import joblib
import procrastinate
import pytest
import taskiq
from celery import Celery, shared_task
from dramatiq.brokers.stub import StubBroker
from huey import MemoryHuey, crontab

from pg_lease import Lease, aio

BELOW = "below the decorator of a task queue"
PARENTHESES = "needs parentheses"


def name_of_lease(*_):
    return Lease.current().name


def logged(function):
    @functools.wraps(function)
    def call(*args, **kwargs):
        return function(*args, **kwargs)

    return call


class Counted:
    """A decorator that is written as a class."""

    def __init__(self, function):
        functools.update_wrapper(self, function)
        self.reset()

    def __call__(self, *args, **kwargs):
        self.calls += 1
        return self.__wrapped__(*args, **kwargs)

    @logged
    def reset(self):
        self.calls = 0

    def count_for(self, *args, **kwargs):
        pass


class Job:
    remote = "origin"

    def __call__(self):
        return name_of_lease()

    def log(self, *args, **kwargs):
        pass


@pytest.fixture
def celery():
    with Celery() as app:
        yield app


@pytest.fixture(params=["celery", "bound", "shared", "huey", "periodic", "decorated"])
def queue(request, celery):
    """Gives the decorator of a task queue."""
    return {
        "celery": celery.task(shared=False),
        "bound": celery.task(bind=True, shared=False),
        "shared": shared_task(name="shared"),
        "huey": MemoryHuey().task(),
        "periodic": MemoryHuey().periodic_task(crontab()),
        "decorated": lambda function: logged(celery.task(shared=False)(function)),
    }[request.param]


def test_decorator_above_that_of_a_task_queue_is_refused(leases, queue):
    task = queue(name_of_lease)
    for each in (leases, aio.Leases()):
        pytest.raises(TypeError, each.exclusive("k"), task).match(BELOW)
        pytest.raises(TypeError, each.exclusive(lambda: "k"), task).match(BELOW)
        pytest.raises(TypeError, each.exclusive, task).match(PARENTHESES)


def test_tasks_of_other_queues_are_refused_too(leases):
    def job():
        pass

    tasks = (
        dramatiq.actor(job, broker=StubBroker()),
        procrastinate.Blueprint().task(job),
        taskiq.InMemoryBroker().task(job),
        django.tasks.task(name_of_lease),
    )
    for task in tasks:
        pytest.raises(TypeError, leases.exclusive("k"), task).match(BELOW)
        pytest.raises(TypeError, leases.exclusive, task).match(PARENTHESES)


def test_decorator_below_that_of_a_task_queue_gives_workers_the_lease(leases, celery):
    job, huey = leases.exclusive("k")(name_of_lease), MemoryHuey()
    assert celery.task(bind=True, shared=False)(job).apply().get() == "k"
    result = huey.task()(job)()
    huey.execute(huey.dequeue())
    assert result() == "k"


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("is_bound", [False, True])
@pytest.mark.parametrize("arguments", [(), (7,), (7, 8)])
def test_task_fails_if_the_parentheses_are_missing(leases, celery, is_async, is_bound, arguments):
    job = (aio.Leases() if is_async else leases).exclusive(name_of_lease)
    result = celery.task(bind=is_bound, shared=False)(job).apply(arguments)
    pytest.raises(TypeError, result.get).match(PARENTHESES)


@pytest.mark.parametrize(
    "function",
    [
        functools.partial(name_of_lease, 7),
        functools.lru_cache(name_of_lease),
        logged(name_of_lease),
        Counted(name_of_lease),
        Job(),
        Job().__call__,
        staticmethod(name_of_lease),
        mock.Mock(return_value="k"),
        mock.Mock(wraps=name_of_lease),
        mock.MagicMock(side_effect=name_of_lease),
        mock.create_autospec(name_of_lease, side_effect=name_of_lease),
    ],
    ids=lambda function: type(function).__name__,
)
def test_other_callables_can_be_decorated(leases, function):
    assert leases.exclusive("k")(function)() == "k"


def test_commands_of_a_click_group_run_under_the_lease(leases):
    group = click.group()(lambda: None)
    group.command("show")(name_of_lease)
    assert leases.exclusive("k")(group)(["show"], standalone_mode=False) == "k"


def test_cache_below_the_decorator_never_stores_a_skipped_call(leases, tmp_path):
    job = leases.exclusive("k")(joblib.Memory(tmp_path, verbose=0).cache(name_of_lease))
    with leases.acquire("k"):
        assert job() is None
    assert job() == "k"


def test_methods_can_be_decorated(leases):
    job = leases.exclusive("k")(name_of_lease)

    class Jobs:
        plain, of_class, static = job, classmethod(job), staticmethod(job)

    assert [Jobs().plain(), Jobs.of_class(), Jobs.static()] == ["k"] * 3


def test_async_methods_and_partials_can_be_decorated():
    leases = aio.Leases()

    class Jobs:
        async def name(self):
            return aio.Lease.current().name

        decorated = leases.exclusive("k")(name)

    others = (Jobs().name, functools.partial(Jobs.name, None))
    for job in (Jobs().decorated, *map(leases.exclusive("k"), others)):
        assert asyncio.run(job()) == "k"
