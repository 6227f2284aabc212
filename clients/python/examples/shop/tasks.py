from celery import shared_task
from django.db import connection, transaction

from pg_lease import Lease, Leases

leases = Leases(connection)


@shared_task
@leases.exclusive(lambda order: f"order-{order}", wait=60)
def ship(order: int) -> None:
    with transaction.atomic():
        Lease.current().fence(connection)
        send_parcel(order)


def send_parcel(order: int) -> None:
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO written VALUES (%s)", [order])
