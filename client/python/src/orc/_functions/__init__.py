"""Durable functions. `execution.py` begins with the overview."""
