"""Celery for the example `shop`, with its queue in the database."""

from celery import Celery
from shop.tasks import leases

from helpers import nothing

app = Celery(broker="sqla+postgresql+psycopg:///jobs")
leases.run("before the fork", nothing)
