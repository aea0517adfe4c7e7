"""The flows of each network feature. A feature with several files has its entry point in `app.py`."""
