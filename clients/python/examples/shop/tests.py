from unittest import mock

from django.test import TransactionTestCase

from pg_lease import Lost
from pg_lease.testing import free_all, lose

from .tasks import leases, ship


class ShipTest(TransactionTestCase):
    def setUp(self) -> None:
        free_all(leases)
        self.send_parcel = self.enterContext(mock.patch("shop.tasks.send_parcel"))

    def test_order_is_shipped(self) -> None:
        ship(7)
        self.send_parcel.assert_called_once_with(7)

    def test_loss_of_the_lease_fails_the_task(self) -> None:
        self.send_parcel.side_effect = lambda order: lose(leases, "order-7")
        self.assertRaises(Lost, ship, 7)
