"""Variants of a slow scenario that only `scripts/test.sh long` or `LONG=1` runs."""

import pytest


def long(*values: object) -> list[object]:
    """The values as parameters with the marker `long`."""
    return [pytest.param(value, marks=pytest.mark.long) for value in values]
