"""Real clients of five languages that log in, write a record to partition 0 of `TOPIC` and read it back.

Each of `CLIENTS` takes a list of `Login` and returns for each `ok` or the client's error. The programs (`logins/`,
`franz-go/logins.go`) take the list as JSON on standard input, so that each starts once."""

import json
import os
import sys
import tempfile
import uuid
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .broker import java
from .old_clients import LIBRARIES
from .paths import FRANZ_GO, ROOT
from .process import run
from .sasl import PACKAGE, jaas

TOPIC = "logins"
PROGRAMS = ROOT / "tests" / "clients" / "logins"


@dataclass
class Login:
    address: str
    #: empty without SASL
    mechanism: str = ""
    user: str = ""
    #: for OAUTHBEARER the token; without one, Java and librdkafka make an unsecured token for `user`
    password: str = ""
    #: `user` and `password` are a delegation token's (Java and franz-go)
    delegated: bool = False
    #: PEM file of the authority; empty without TLS
    ca: str = ""
    #: PEM file with the client's key and certificate
    certificate: str = ""
    #: stays idle for so long after its first record, then writes another (Java and franz-go)
    seconds: float = 0
    #: further settings in the client's own words, for example for GSSAPI (Java, librdkafka and kafka-python)
    settings: dict = field(default_factory=dict)

    @property
    def protocol(self):
        return ("SASL_" if self.mechanism else "") + ("SSL" if self.ca else "PLAINTEXT")


def _run(argv, logins, env, more=lambda login: {}):
    cases = [{**asdict(login), "protocol": login.protocol, "topic": TOPIC, "value": uuid.uuid4().hex, **more(login)} for login in logins]
    done = run(argv, input=json.dumps(cases), env={**os.environ, **(env or {})}, timeout=170)
    assert len(done.out.splitlines()) == len(logins), done.out + done.err
    return done.out.splitlines()


def _java_properties(login, token_files):
    properties = {"bootstrap.servers": login.address, "security.protocol": login.protocol}
    options = {"username": login.user, "password": login.password, **({"tokenauth": "true"} if login.delegated else {})}
    if login.mechanism == "OAUTHBEARER":
        options = {"unsecuredLoginStringClaim_sub": login.user}
    if login.mechanism == "OAUTHBEARER" and login.password:
        url = token_files[login.password].as_uri()
        # Clients of one JVM with the same JAAS line share their token.
        options = {"extension_source": url}
        properties["sasl.login.callback.handler.class"] = f"{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler"
        properties["sasl.oauthbearer.token.endpoint.url"] = url
    if login.mechanism:
        properties |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": jaas(login.mechanism, options)}
    for store, file in (("truststore", login.ca), ("keystore", login.certificate)):
        properties |= {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": file} if file else {}
    return properties | login.settings


def java_client(logins, env=None):
    with tempfile.TemporaryDirectory() as directory:
        files = {login.password: Path(directory, str(n)) for n, login in enumerate(logins) if login.mechanism == "OAUTHBEARER"}
        for token, file in files.items():
            file.write_text(token)
        allowed = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + ",".join(file.as_uri() for file in files.values())
        argv = java(allowed, PROGRAMS / "Logins.java", level="OFF")
        return _run(argv, logins, env, lambda login: {"settings": _java_properties(login, files)})


def _kcat(login, env):
    settings = {
        "security.protocol": login.protocol, "sasl.mechanism": login.mechanism, "sasl.username": login.user,
        "sasl.password": login.password, "ssl.ca.location": login.ca, "ssl.certificate.location": login.certificate,
        "ssl.key.location": login.certificate, "fetch.wait.max.ms": 10, **login.settings,
    }
    if login.mechanism == "OAUTHBEARER":
        settings |= {"enable.sasl.oauthbearer.unsecure.jwt": "true", "sasl.oauthbearer.config": f"principal={login.user}"}
    argv = ["kcat", "-b", login.address, "-t", TOPIC, "-p", "0", *(f"-X{key}={value}" for key, value in settings.items() if value)]
    value = uuid.uuid4().hex
    done = run([*argv, "-P"], input=value + "\n", check=False, env=env)
    if done.code == 0:
        done = run([*argv, "-C", "-o", "0", "-e"], check=False, env=env)
    return "ok" if value in done.out else " ".join(done.err.split())


def librdkafka(logins, env=None):
    return [_kcat(login, {**os.environ, **(env or {})}) for login in logins]


def franz_go(logins, env=None):
    return _run([FRANZ_GO, "logins"], logins, env)


def kafka_python(logins, env=None):
    return _run([sys.executable, PROGRAMS / "kafka_python.py"], logins, env)


def kafkajs(logins, env=None):
    return _run(["node", PROGRAMS / "kafkajs.js"], logins, {"NODE_PATH": str(LIBRARIES / "kafkajs-2.2.4" / "node_modules"), **(env or {})})


CLIENTS = {"java": java_client, "librdkafka": librdkafka, "franz-go": franz_go, "kafka-python": kafka_python, "kafkajs": kafkajs}
