"""Podman, for the tests of the images."""

import os

import pytest
from harness.image import Engine
from harness.paths import SCRATCH


@pytest.fixture(scope="session")
def _engine():
    engine = Engine(SCRATCH / f"podman-{os.getpid()}")
    yield engine
    engine.close()


@pytest.fixture
def engine(_engine):
    """An engine that has the released images and no container."""
    yield _engine
    _engine.remove_containers()
