"""Installs lease, and then a table of the application."""

from pathlib import Path

from alembic import op

revision = "1"
down_revision = None


def upgrade():
    op.execute(Path("lease-hosted-plain.sql").read_text())
    op.execute("CREATE TABLE after_lease ()")
