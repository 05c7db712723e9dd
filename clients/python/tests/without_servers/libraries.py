"""Lets the tests in this directory run where only pytest is installed."""

import importlib
import os

import pytest


def need(module):
    """Imports a library. Without it, the test is skipped, or fails if REQUIRE_LIBRARIES is set, as in the lane."""
    __tracebackhide__ = True
    if "REQUIRE_LIBRARIES" in os.environ:
        return importlib.import_module(module)
    return pytest.importorskip(module, reason=f"{module} is not installed")
