"""Which certificate chains are trusted: one table, put to Java's trust manager, to a listener, and to a tool as a TLS client."""

import socket
import ssl
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from harness import jvm, wire
from harness.broker import free_port
from harness.chains import AUTHORITY, Files, Spec, root
from harness.paths import CORELOG
from harness.process import die_with_us, run

API_VERSIONS = 18
TLS12, TLS13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
ADMITTED = None


@dataclass
class Case:
    """A verdict is ADMITTED, or words of the error."""

    own: Spec
    verdict: str | None = ADMITTED
    # The side that is admitted in spite of the verdict.
    but_as: str | None = None
    # By default the root is trusted, and the intermediates are sent.
    trusted: tuple | None = None
    sent: tuple | None = None
    # A difference that docs/reference/DIFFERENCES.md#tls lists.
    java_differs: bool = False
    versions: tuple = (TLS13,)

    def verdict_as(self, side):
        return ADMITTED if side == self.but_as else self.verdict

    def store(self, files):
        return files.bundle(self.trusted or (self.own.chain()[-1],))

    def chain(self, files):
        return files.bundle((self.own, *(self.own.chain()[1:-1] if self.sent is None else self.sent)))


ROOT = root()
ISSUING = ROOT.authority()
NO_AUTHORITY, OUTSIDE, NO_POLICY = "not a certificate authority", "outside the name constraints", "none of the certificate policies"
UNKNOWN, CRITICAL = "not in the trust store", "unsupported critical extension"
EXPIRED, PSS = "-days -1", "-sigopt rsa_padding_mode:pss"


def below(count):
    return ROOT if count == 0 else below(count - 1).authority()


def anchors():
    alice = root("basicConstraints=critical,CA:FALSE", subject="/CN=alice")
    unmarked, signer = root("subjectKeyIdentifier=hash"), root(AUTHORITY, "keyUsage=digitalSignature")
    old_root, old_client = ROOT.version_1(), ROOT.peer(subject="/CN=old", key="ec old").version_1()
    namesake = ROOT.peer(subject=ROOT.subject, key="ec old").version_1()
    odd = root("keyUsage=keyAgreement", "extendedKeyUsage=codeSigning", "1.2.3.4=critical,ASN1:NULL")
    expired, other_key = root(signing=EXPIRED), root(key="ec other")
    return {
        "issued by the root": Case(ROOT.peer()),
        "of version 1": Case(ISSUING.peer().version_1()),
        "an authority as the peer": Case(ISSUING),
        "another root": Case(root(subject="/CN=Other").peer(), UNKNOWN, trusted=(ROOT,)),
        "self-signed": Case(alice, "self-signed and not in the trust store", trusted=(ROOT,)),
        "another key with the root's name": Case(other_key.peer(), "by another key", trusted=(ROOT,)),
        "two roots with one name": Case(ROOT.peer(), trusted=(other_key, ROOT)),
        "trusted itself": Case(alice),
        "trusted itself, whatever its extensions": Case(odd),
        "issued by a trusted CA:FALSE": Case(alice.peer(), NO_AUTHORITY),
        "of version 1, issued by a trusted CA:FALSE": Case(alice.peer().version_1(), NO_AUTHORITY),
        "issued by a trusted CA:FALSE that is sent along": Case(alice.peer(), NO_AUTHORITY, sent=(alice,)),
        "an authority issued by a trusted CA:FALSE": Case(alice.authority().peer(), NO_AUTHORITY),
        "a root without basic constraints": Case(unmarked.peer(), NO_AUTHORITY),
        "a root without keyCertSign": Case(signer.peer(), "lacks keyCertSign"),
        "a root of version 1": Case(old_root.peer()),
        "issued by a trusted client of version 1": Case(old_client.peer(), NO_AUTHORITY, trusted=(old_client,), sent=(), java_differs=True),
        "issued by a trusted client of version 1 with its issuer's name": Case(namesake.peer(), NO_AUTHORITY, trusted=(namesake,), sent=(), java_differs=True),
        "issued by a client of version 1 with the root's name": Case(namesake.peer(), NO_AUTHORITY, java_differs=True),
        "a trusted intermediate": Case(ISSUING.peer(), trusted=(ISSUING,)),
        "an expired root": Case(expired.peer()),
        "expired and trusted itself": Case(expired, "certificate expired at", java_differs=True),
        "a root with an unknown critical extension": Case(root(AUTHORITY, "1.2.3.4=critical,ASN1:NULL").peer()),
        "a root's path length": Case(root(f"{AUTHORITY},pathlen:0").authority().peer()),
        "a root that was issued again, and is named by its serial number": Case(
            ROOT.peer("authorityKeyIdentifier=issuer:always"), trusted=(root(AUTHORITY, "nsComment=again"),), java_differs=True),
    }


def paths():
    last, two = ROOT.authority(f"{AUTHORITY},pathlen:0"), below(2)
    crossed = replace(ISSUING, issuer=root(subject="/CN=Other"))
    # Each of these has signed all the others.
    maze = tuple(root(AUTHORITY, f"nsComment={number}", subject="/CN=Maze") for number in range(8))
    return {
        "expired": Case(ROOT.peer(signing=EXPIRED), "certificate expired at"),
        "an expired intermediate": Case(ROOT.authority(signing=EXPIRED).peer(), 'Issuing 1,O=Example" expired at'),
        "a missing intermediate": Case(ISSUING.peer(), f'"CN=Issuing 1,O=Example", which is {UNKNOWN}', sent=()),
        "the root is sent too": Case(ISSUING.peer(), sent=(ISSUING, ROOT)),
        "out of order, with a stranger": Case(two.peer(), sent=(ISSUING, root(subject="/CN=Other"), two)),
        "cross-signed": Case(ISSUING.peer(), sent=(crossed, ISSUING)),
        "issued by a client": Case(ROOT.peer(subject="/CN=ada", key="ec old").peer(), NO_AUTHORITY),
        "issued by a client of version 1": Case(ISSUING.version_1().peer(), NO_AUTHORITY),
        "within the path length": Case(last.peer()),
        "an authority as the peer, within the path length": Case(last.authority()),
        "beyond the path length": Case(last.authority().peer(), "path length of 0"),
        "beyond the path length of a higher authority": Case(
            ROOT.authority(f"{AUTHORITY},pathlen:1").authority(f"{AUTHORITY},pathlen:5").authority().peer(), "path length of 1"),
        "a new key of an authority does not count in the path length": Case(last.authority(subject=last.subject).peer()),
        "nine intermediates": Case(below(9).peer()),
        # Java's limit is in the handshake, not in the trust manager.
        "ten intermediates": Case(below(10).peer(), "more than 9 intermediate", java_differs=True),
        "too many paths": Case(maze[0].peer(), "100 issuers", trusted=(ROOT,), sent=maze),
        "a subject that is empty": Case(ROOT.peer("subjectAltName=DNS:a.example", subject="/"), "subject is empty"),
    }


def usages():
    cases = {
        extension: Case(ROOT.peer(extension), *verdict)
        for extension, *verdict in [
            ("keyUsage=critical,digitalSignature",),
            ("keyUsage=keyAgreement", "lacks digitalSignature"),
            ("keyUsage=keyEncipherment,nonRepudiation", "lacks digitalSignature"),
            # digitalSignature, and a padding bit that DER forbids.
            ("keyUsage=critical,DER:03020781",),
            ("extendedKeyUsage=critical,clientAuth", "lacks serverAuth", "client"),
            ("extendedKeyUsage=serverAuth", "lacks clientAuth", "server"),
            ("extendedKeyUsage=msSGC", "lacks clientAuth", "server"),
            ("extendedKeyUsage=nsSGC", "lacks clientAuth", "server"),
            ("extendedKeyUsage=anyExtendedKeyUsage",),
            ("extendedKeyUsage=codeSigning", "extended key usage lacks"),
            ("nsCertType=client,server",),
            ("nsCertType=client", "nsCertType lacks server", "client"),
            ("nsCertType=server", "nsCertType lacks client", "server"),
            ("nsCertType=critical,client,server", CRITICAL),
            ("1.2.3.4=ASN1:NULL",),
            ("1.2.3.4=critical,ASN1:NULL", f'{CRITICAL} "1.2.3.4"'),
            ("crlDistributionPoints=critical,URI:http://crl.example/", CRITICAL),
            ("subjectAltName=critical,DNS:a.example",),
            ("certificatePolicies=DER:0500",),
            ("certificatePolicies=critical,DER:0500", "cannot be read"),
        ]
    }
    return cases | {
        f"an issuer with {extension}": Case(ROOT.authority(extension).peer(), *verdict)
        for extension, *verdict in [
            ("keyUsage=critical,keyCertSign",),
            ("keyUsage=digitalSignature,cRLSign", "lacks keyCertSign"),
            ("extendedKeyUsage=serverAuth",),
            ("extendedKeyUsage=critical,codeSigning",),
            ("nsCertType=objCA",),
            ("basicConstraints=CA:TRUE",),
            ("1.2.3.4=critical,ASN1:NULL", CRITICAL),
        ]
    }


def policies():
    one, two, any_policy = (f"certificatePolicies=critical,{oid}" for oid in ("1.2.3.1", "1.2.3.2", "2.5.29.32.0"))
    required, mapping = "policyConstraints=critical,requireExplicitPolicy:0", "policyMappings=critical,1.2.3.1:1.2.3.2"
    later, no_any = "policyConstraints=requireExplicitPolicy:2", "inhibitAnyPolicy=critical,0"
    no_mapping = f"{required},inhibitPolicyMapping:0"

    def qualified(oid, critical="critical,"):
        return f"certificatePolicies={critical}@policy\n[policy]\npolicyIdentifier={oid}\nCPS.1=http://cps.example/"

    return {
        "critical policies": Case(ROOT.authority(any_policy).peer(one)),
        "policies that differ, none required": Case(ROOT.authority(one).peer(two)),
        "a required policy": Case(ROOT.authority(one, required).peer(one)),
        "a required policy is missing": Case(ROOT.authority(one, required).peer(), NO_POLICY),
        "a required policy differs": Case(ROOT.authority(one, required).peer(two), NO_POLICY),
        "a required policy below any": Case(ROOT.authority(any_policy, required).peer(two)),
        "a policy required by the peer itself": Case(ISSUING.peer(one, required), NO_POLICY),
        "a policy required further down": Case(ROOT.authority(later).peer()),
        "a policy required further down, and reached": Case(ROOT.authority(later).authority().peer(), NO_POLICY),
        "any policy for a required one": Case(ROOT.authority(one, required).peer(any_policy)),
        "any policy is inhibited": Case(ROOT.authority(one, required, no_any).peer(any_policy), NO_POLICY),
        "any policy is inhibited further down": Case(ROOT.authority(one, required, "inhibitAnyPolicy=1").peer(any_policy)),
        "any policy is inhibited, none required": Case(ROOT.authority(no_any).peer()),
        "a mapped policy": Case(ROOT.authority(one, required, mapping).peer(two)),
        "a mapped policy by its old name": Case(ROOT.authority(one, required, mapping).peer(one), NO_POLICY),
        "a policy mapped from below any": Case(ROOT.authority(any_policy, required, mapping, no_any).peer(two)),
        "mapping is inhibited": Case(ROOT.authority(one, no_mapping).authority(one, mapping).peer(two), NO_POLICY),
        "a mapping to any policy": Case(ROOT.authority(one, "policyMappings=1.2.3.1:2.5.29.32.0").peer(one), "anyPolicy"),
        "a policy with a qualifier": Case(ROOT.peer(qualified("1.2.3.1", critical=""))),
        "a critical policy with a qualifier": Case(ROOT.peer(qualified("1.2.3.1")), "with qualifiers"),
        "a critical policy with a qualifier, below no policy": Case(ISSUING.peer(qualified("1.2.3.1"))),
        "any policy, critical with a qualifier": Case(ROOT.peer(qualified("2.5.29.32.0"))),
        "a root's policy constraints": Case(root(AUTHORITY, one, required).peer()),
    }


def name_constraints():
    def constraint(text):
        return f"nameConstraints=critical,{text}\n[example]\nO=Example\n[staff]\nO=Example\nOU=Staff"

    cases = {}
    for constraints, inside, outside in [
        ("permitted;DNS:a.example", ["DNS:A.example", "DNS:x.y.a.example", "IP:10.0.0.1", "/CN=x.a.example", "/CN=my_app"],
         ["DNS:ba.example", "DNS:a.example,DNS:b.example", "/CN=b.example", "/CN=alice"]),
        ("permitted;DNS:.a.example", ["DNS:x.a.example"], ["DNS:a.example"]),
        ("permitted;DNS:a.example,excluded;DNS:x.a.example", ["DNS:y.a.example"], ["DNS:y.x.a.example"]),
        ("permitted;IP:10.0.0.0/255.0.0.0", ["IP:10.1.2.3"], ["IP:11.0.0.1", "IP:::1", "/CN=11.0.0.1"]),
        ("excluded;IP:fd00::/ff00::", ["IP:::1"], ["IP:fd00::1"]),
        ("permitted;IP:fd00::/ff00::", ["IP:fd00::1"], ["IP:253.0.0.1"]),
        ("permitted;email:a.example", ["email:ada@A.example"], ["email:ada@x.a.example", "/CN=A B/emailAddress=ada@b.example"]),
        ("permitted;email:.a.example", ["email:ada@x.a.example"], ["email:ada@a.example"]),
        ("excluded;email:ada@a.example", ["email:nada@a.example"], ["email:ada@a.example"]),
        ("permitted;URI:a.example", ["URI:spiffe://a.example/app", "URI:https://u@a.example:1/"],
         ["URI:spiffe://x.a.example/", "URI:https://a.example@b.example/"]),
        ("permitted;URI:.a.example", ["URI:spiffe://x.a.example/app"], ["URI:spiffe://a.example/", "URI:spiffe://xa.example/"]),
        ("permitted;dirName:example", ["/O=Example/CN=ada", "/O=EXAMPLE /CN=ada"], ["/O=Other/CN=ada", "/CN=ada/O=Example"]),
        ("excluded;dirName:staff", ["/O=Example/CN=ada"], ["/O=Example/OU=Staff/CN=ada", "/O=Example/OU=\uff33taff/CN=ada"]),
        ("permitted;otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a.example", ["DNS:b.example"], ["otherName:1.3.6.1.4.1.311.20.2.3;UTF8:x@b.example"]),
    ]:
        issuer = ROOT.authority(constraint(constraints))
        for name in inside + outside:
            own = issuer.peer(subject=name) if name.startswith("/") else issuer.peer(f"subjectAltName={name}")
            cases[f"{name} below {constraints}"] = Case(own, OUTSIDE if name in outside else ADMITTED)
    domain, directory = constraint("permitted;DNS:a.example"), ROOT.authority(constraint("permitted;dirName:example"))
    wide = ROOT.authority(constraint(",".join(f"excluded;DNS:x{number}" for number in range(500))))

    def many(count):
        return "subjectAltName=" + ",".join(f"DNS:y{number}" for number in range(count))

    return cases | {
        "version 1 within name constraints": Case(directory.peer().version_1()),
        "version 1 outside name constraints": Case(directory.peer(subject="/CN=admin").version_1(), OUTSIDE),
        "an intermediate outside name constraints": Case(directory.authority(subject="/O=Other").peer(), OUTSIDE),
        "a new key of an authority outside its own name constraints": Case(
            ROOT.authority(domain, subject="/CN=ca").authority(subject="/CN=ca").peer()),
        "a lower authority widens name constraints": Case(
            ROOT.authority(domain).authority(constraint("permitted;DNS:example")).peer("subjectAltName=DNS:b.example"), OUTSIDE),
        "a common name beside a listed name": Case(ROOT.authority(domain).peer("subjectAltName=DNS:a.example", subject="/CN=alice")),
        "name constraints with a maximum": Case(ROOT.authority("nameConstraints=DER:300aa0083006820161810101").peer(), "maximum"),
        "a common name outside a root's name constraints": Case(root(AUTHORITY, domain).peer(subject="/CN=alice")),
        "outside a root's name constraints": Case(root(AUTHORITY, domain).peer("subjectAltName=DNS:b.example"), OUTSIDE, java_differs=True),
        "250,000 comparisons with name constraints": Case(wide.peer(many(499))),
        "more comparisons with name constraints": Case(wide.peer(many(500)), "250000 comparisons", java_differs=True),
    }


def encodings():
    return {
        "the root's name as PrintableString": Case(ROOT.peer(), trusted=(root(strings="nombstr"),)),
        "the root's name in another case, with more spaces": Case(ROOT.peer(), trusted=(root(subject="/O= EXAMPLE/CN=root  "),)),
        "the root's name with a combining accent": Case(root(subject="/CN=Caf\u00e9").peer(), trusted=(root(subject="/CN=CAFE\u0301"),)),
        "the root's name as BMPString": Case(ROOT.peer(), UNKNOWN, trusted=(root(strings="MASK:0x800"),)),
        "an intermediate's name as PrintableString": Case(ISSUING.peer(), sent=(replace(ISSUING, strings="nombstr"),)),
    }


def algorithms():
    rsa, pss, pss384 = (ROOT.authority(key=key) for key in ("rsa", "pss", "pss384"))
    return {
        **{f"keys of type {key}": Case(ROOT.authority(key=key).peer(key=key), versions=(TLS12, TLS13)) for key in ("ec", "rsa", "ed25519")},
        **{f"a key on {key}": Case(ROOT.peer(key=key), versions=(TLS12, TLS13)) for key in ("p384", "p521")},
        **{f"an issuer on {key}": Case(ROOT.authority(key=key).peer(signing="-sha512")) for key in ("p384", "p521")},
        **{f"a PSS salt of {salt}": Case(rsa.peer(signing=f"{PSS} -sigopt rsa_pss_saltlen:{salt}")) for salt in ("digest", "max", 20, 0)},
        "PSS with SHA-512": Case(rsa.peer(signing=f"-sha512 {PSS}")),
        "an issuer with a PSS key": Case(pss.peer()),
        "an issuer with a PSS key for SHA-384": Case(pss384.peer(signing="-sha384")),
        "a PSS key": Case(ROOT.peer(key="pss")),
        "a PSS key for SHA-384": Case(ROOT.peer(key="pss384")),
        "signed with MD5": Case(rsa.peer(signing="-md5"), "unsupported algorithm"),
        "signed with SHA-1": Case(rsa.peer(signing="-sha1"), "unsupported algorithm", java_differs=True),
        "a root that signed itself with SHA-1": Case(root(key="rsa", signing="-sha1").version_1().peer()),
        "a key of 1024 bits": Case(ROOT.peer(key="rsa1024"), "unsupported key", java_differs=True, versions=(TLS12, TLS13)),
        "an issuer's key of 1024 bits": Case(ROOT.authority(key="rsa1024").peer(), "unsupported key", java_differs=True),
    }


CASES = anchors() | paths() | usages() | policies() | name_constraints() | encodings() | algorithms()


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return Files(tmp_path_factory.mktemp("chains"))


def presenting(case, files, protocol, version):
    """A context that sends the case's chain, however weak, and checks nothing itself."""
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = context.maximum_version = version
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(case.chain(files), files.key(case.own.key))
    return context


def check_java(files):
    arguments = [file for case in CASES.values() for file in (case.store(files), case.chain(files))]
    lines = run(["java", *jvm.QUICK, Path(jvm.__file__).with_name("TrustVerdicts.java"), *arguments], timeout=170).out.splitlines()
    for (name, case), line in zip(CASES.items(), lines, strict=True):
        for side, said in zip(("client", "server"), line.split("\t"), strict=True):
            if (said == "admitted") != ((case.verdict_as(side) is ADMITTED) != case.java_differs):
                yield f"Java, {name}, as a {side}: {said}"


def check_clients(files, broker):
    ports, own = {}, ROOT.peer()
    for store in {case.store(files) for case in CASES.values()}:
        ports[store] = free_port()
        broker.properties[f"listener.name.l{ports[store]}.ssl.truststore.location"] = store
    key_store = broker.directory / "broker.pem"
    key_store.write_text(files.key(own.key).read_text() + files.certificate(own).read_text())
    broker.properties |= {
        "listeners": ",".join([*(f"L{port}://127.0.0.1:{port}" for port in ports.values()), f"PLAINTEXT://{broker.address}"]),
        "listener.security.protocol.map": ",".join([*(f"L{port}:SSL" for port in ports.values()), "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"]),
        "ssl.keystore.location": key_store,
    }
    broker.start()
    for name, case in CASES.items():
        for version in case.versions:
            context = presenting(case, files, ssl.PROTOCOL_TLS_CLIENT, version)
            try:
                with wire.Connection(f"127.0.0.1:{ports[case.store(files)]}") as connection:
                    connection.socket = context.wrap_socket(connection.socket)
                    is_admitted = bool(connection.ask(API_VERSIONS, 0))
            except (ssl.SSLError, ConnectionError):
                is_admitted = False
            if is_admitted != (case.verdict_as("client") is ADMITTED):
                yield f"{name}, as a client in {version.name}: {'admitted' if is_admitted else 'refused'}"


def refusal_of_server(case, files, config):
    """What a tool says to a server with the case's chain; ADMITTED if it finishes the handshake."""
    config.write_text(f"security.protocol=SSL\nssl.endpoint.identification.algorithm=\nssl.truststore.location={case.store(files)}\n")
    context = presenting(case, files, ssl.PROTOCOL_TLS_SERVER, TLS13)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        command = [CORELOG, "topics", "--list", "--bootstrap-server", f"127.0.0.1:{server.getsockname()[1]}", "--command-config", config]
        with subprocess.Popen(die_with_us(command), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as tool:
            try:
                accepted = server.accept()[0]
                accepted.settimeout(60)
                with context.wrap_socket(accepted, server_side=True):
                    return ADMITTED
            except (ssl.SSLError, ConnectionError):
                return tool.communicate(timeout=60)[0]
            finally:
                tool.kill()


def check_servers(files, config):
    for name, case in CASES.items():
        said, wanted = refusal_of_server(case, files, config), case.verdict_as("server")
        if said != wanted and not (said and wanted and wanted in said):
            yield f"{name}, as a server: {said or 'admitted'}"


@pytest.mark.corelog
def test_a_pss_key_serves_a_listener(files, make_broker, tmp_path):
    own, port = ROOT.peer(key="pss384"), free_port()
    (tmp_path / "broker.pem").write_text(files.key(own.key).read_text() + files.certificate(own).read_text())
    broker = make_broker(ssl_keystore_type="PEM", ssl_keystore_location=tmp_path / "broker.pem")
    broker.start(listeners=f"SSL://127.0.0.1:{port},PLAINTEXT://{broker.address}")
    context = ssl.create_default_context(cafile=files.certificate(ROOT))
    context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
    with wire.Connection(f"127.0.0.1:{port}") as connection:
        connection.socket = context.wrap_socket(connection.socket)
        assert connection.ask(API_VERSIONS, 0)["ErrorCode"] == 0


# One test, so that parallel workers do not each make the certificates.
@pytest.mark.corelog
@pytest.mark.timeout(400)
def test_chains_of_clients_and_servers_get_the_verdict_of_java(files, make_broker, tmp_path):
    broker = make_broker(ssl_client_auth="required")
    wrong = [*check_java(files), *check_clients(files, broker), *check_servers(files, tmp_path / "client.properties")]
    assert not wrong, f"{len(wrong)} wrong verdicts on {len(CASES)} chains:\n" + "\n".join(wrong)
