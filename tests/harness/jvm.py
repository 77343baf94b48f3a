"""Command lines of JVMs that start cheaply: C1 only and late, the serial collector, a class-data-sharing archive of Apache Kafka's
classes, and the tests' Java programs compiled once. Archives and classes are made on first use."""

import fcntl
import hashlib
import shutil
import sys
import zipfile
from functools import cache
from pathlib import Path

from .paths import KAFKA_JARS, LOG4J, RELOAD4J, TARGET, TOOLS, TOOLS_RELEASE
from .process import free_port, run

CACHE = TARGET / "test-jvm"
QUICK = ("-XX:TieredStopAtLevel=1", "-XX:CompileThresholdScaling=8", "-XX:+UseSerialGC", "-Xms128m", "-XX:-UsePerfData")
# Otherwise the JVM warns on standard error when a codec loads its library or an index is unmapped. The class archive must be made with the same options.
NATIVE_ACCESS = ("--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow")


def made_once(name, inputs, make):
    """The directory that `make` filled for these inputs. Parallel test workers wait for the first."""
    directory = CACHE / f"{name}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "complete").exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
            make(directory)
            (directory / "complete").touch()
    return directory


@cache
def _fingerprint(jars):
    """What the JVM compares before it uses an archive."""
    return [(str(file), file.stat().st_mtime) for file in (Path(shutil.which("java")).resolve(), *sorted(jars.glob("*.jar")))]


def _compiled(source, jars):
    def make(directory):
        with zipfile.ZipFile(next(jars.glob("kafka-clients*.jar"))) as clients:  # Kafka 4.4 has moved this class
            exit_class = next(name for name in clients.namelist() if name.endswith("/Exit.class"))
        copy = directory / source.name
        copy.write_text(source.read_text().replace("org.apache.kafka.common.utils.Exit", exit_class.removesuffix(".class").replace("/", ".")))
        javac = ["java", *QUICK, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-encoding", "UTF-8"]
        run([*javac, "-cp", ":".join(map(str, jars.glob("*.jar"))), "-d", directory, copy], timeout=170)

    return made_once(source.stem, (source.read_bytes(), _fingerprint(jars)), make)


def _logging(level):
    return [f"-Dlevel={level}", f"-Dlog4j2.configurationFile={LOG4J}", f"-Dlog4j.configuration={RELOAD4J.as_uri()}"]


@cache
def _archive(jars):
    def make(directory):
        port, file, classes = free_port(), directory / "server.properties", directory / "classes.txt"
        file.write_text(
            f"process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{port + 1}\n"
            f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}\ncontroller.listener.names=CONTROLLER\n"
            f"log.dirs={directory}/data\ngroup.initial.rebalance.delay.ms=0\ntransaction.state.log.min.isr=1\n"
            "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\n"
            "transaction.state.log.replication.factor=1\ntransaction.state.log.num.partitions=1\n"
        )
        warmup = ["-cp", f"{jars}/*:{_compiled(Path(__file__).with_name('Warmup.java'), jars)}", "Warmup", file, f"127.0.0.1:{port}"]
        run(["java", "-Xmx512m", *QUICK, f"-XX:DumpLoadedClassList={classes}", *_logging("WARN"), *warmup], timeout=300)
        shutil.rmtree(directory / "data")
        dump = ["-Xshare:dump", f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={directory}/classes.jsa"]
        run(["java", "-Xmx512m", *NATIVE_ACCESS, *dump, "-cp", f"{jars}/*"], timeout=300)

    return made_once(jars.name, (_fingerprint(jars), NATIVE_ACCESS), make) / "classes.jsa"


def java(*argv, heap="-Xmx512m", level="ERROR", jars=KAFKA_JARS, class_path=None):
    """The command line that runs a class of Apache Kafka or a `.java` file; `argv` may begin with options of the JVM.
    `class_path` replaces the directory `jars`, and gets no archive."""
    argv, options = list(map(str, argv)), [heap, *QUICK, *NATIVE_ACCESS, *_logging(level)]
    if class_path is None:
        jars = jars.resolve()
        class_path = f"{jars}/*"
        options.append(f"-XX:SharedArchiveFile={_archive(jars)}")
        main = next(at for at, word in enumerate(argv) if not word.startswith("-"))
        if argv[main].endswith(".java"):
            source = Path(argv[main])
            class_path += f":{_compiled(source, jars)}"
            argv[main] = source.stem
    return ["java", *options, "-cp", class_path, *argv]


def jars_of(release):
    return KAFKA_JARS if release == TOOLS_RELEASE else TOOLS / f"kafka-{release}"


def kafka(release, *argv, **how):
    """The command line that runs a class of a release of Apache Kafka."""
    return java(*argv, jars=jars_of(release), **how)


if __name__ == "__main__":  # ahead of the scenarios, so that none spends its time limit on an archive
    for argument in sys.argv[1:]:
        _archive(Path(argument).resolve())
