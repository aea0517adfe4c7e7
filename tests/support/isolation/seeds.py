"""The seeds of the examples with mirrors, audit mode, health checks, sFlow and a capture.

tests/unit/test_isolation_examples.py checks that these seeds cover each feature.
"""

ONE_HOST = (16, 62, 63)
TWO_HOSTS = (109, 115)
KERNEL_TWO_HOSTS = 275
