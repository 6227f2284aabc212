"""A Django application whose Celery task ships each order under a lease."""
