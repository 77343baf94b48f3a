"""Where things are. `scripts/test.sh` puts all of them under the target directory."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
TOOLS = TARGET / "test-tools"
SCRATCH = TARGET / "test-scratch"

#: the broker under test: `corelog`, or `apache-kafka` to prove a scenario on the original
BROKER = os.environ.get("BROKER", "corelog")
CORELOG = Path(os.environ.get("CORELOG_BIN", TARGET / "release" / "corelog"))
RDK = Path(os.environ.get("RDK_BIN", TOOLS / "librdkafka" / "release" / "rdk"))
FRANZ_GO = TOOLS / "franz-go"
KAFKA_JARS = TOOLS / "kafka"
#: of KAFKA_JARS: corelog's tools keep the output of this release
TOOLS_RELEASE = "4.3.1"
#: of Java brokers and controllers
NODE_RELEASE = os.environ.get("KAFKA_RELEASE", "4.4.0")
LOG4J = ROOT / "tests" / "harness" / "log4j2.xml"
RELOAD4J = ROOT / "tests" / "harness" / "log4j.properties"
#: All random choices of the scenarios follow from it. CI always uses the default.
SEED = int(os.environ.get("SEED", 1))
#: The long form of the scenarios (tests/README.md).
LONG = os.environ.get("LONG") == "1"
