"""Installs lease, and then a table of the application."""

import os
from pathlib import Path

from django.db import migrations


class Migration(migrations.Migration):
    atomic = os.environ["IN_TRANSACTION"] == "true"
    operations = [
        migrations.RunSQL(Path("lease-hosted-plain.sql").read_text()),
        migrations.RunSQL("CREATE TABLE after_lease ()"),
    ]
