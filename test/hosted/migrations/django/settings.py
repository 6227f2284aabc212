"""Connects to the database that the variables of libpq name."""

import os

INSTALLED_APPS = ["jobs"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
}
