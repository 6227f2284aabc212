DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": "jobs",
        "ATOMIC_REQUESTS": True,
        "TEST": {"TEMPLATE": "jobs"},  # or install lease in a migration
    }
}
