"""One Kubernetes node for all tests of a process, and a namespace for each test."""

import os
import uuid

import pytest

from harness.chart import VERSION, Release
from harness.kubernetes import Namespace, Node
from harness.paths import SCRATCH


@pytest.fixture(scope="session")
def node():
    node = Node(SCRATCH / f"kubernetes-{os.environ.get('PYTEST_XDIST_WORKER', 'gw0')}")
    try:
        node.up()
        yield node
    finally:
        node.down()


@pytest.fixture(scope="session")
def image(node):
    """The name of the default image, with the program under test. It is the name that the chart has without values."""
    return node.image(f"docker.io/library/corelog:{VERSION}")


@pytest.fixture
def namespace(node):
    namespace = Namespace(node, f"test-{uuid.uuid4().hex[:8]}")
    yield namespace
    namespace.close()


@pytest.fixture
def release(namespace, image):
    release = Release(namespace)
    yield release
    release.close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed and call.when == "call" and "namespace" in item.funcargs:
        report.sections.append(("the namespace", item.funcargs["namespace"].describe()))
