"""The chart and the images that release.sh has made, together on Kubernetes."""

import pytest

from harness.paths import TOOLS

pytestmark = [pytest.mark.kubernetes, pytest.mark.long, pytest.mark.timeout(1200)]


def test_the_packaged_chart_runs_the_released_image_without_values(node, namespace):
    [images], [chart] = (TOOLS / "release").glob("*-images-*.tar"), (TOOLS / "release").glob("*.tgz")
    node.run("ctr", "images", "import", images, timeout=300)
    namespace.helm("install", "corelog", chart, "--wait")
    namespace.execute("corelog-0", "corelog", "console-producer", "--topic", "t", input="hello\n")
    assert namespace.execute("corelog-0", "corelog", "console-consumer", "--topic", "t", "--from-beginning", "--max-messages", "1").out == "hello\n"
