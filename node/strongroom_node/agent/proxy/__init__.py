"""The listeners, API proxy and caches of `strongroom agent` and `strongroom proxy`. `service.py` assembles them."""
