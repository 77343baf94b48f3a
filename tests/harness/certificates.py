"""Certificates and stores, made by openssl and keytool as Kafka's users make them."""

import subprocess

PASSWORD = "store-secret"
LOCALHOST = "subjectAltName=DNS:localhost,IP:127.0.0.1"
KEYS = {"ec": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["rsa:2048"]}


def _run(*argv):
    done = subprocess.run([str(word) for word in argv], capture_output=True, text=True, timeout=120, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, done.stdout + done.stderr


def openssl(*argv):
    _run("openssl", *argv)


def keytool(*argv):
    _run("keytool", "-J-XX:TieredStopAtLevel=1", *argv, "-noprompt")


class Certificate:
    """`key` (PKCS#8) and `certificate` (with the intermediates above it) are PEM files; `pem` holds both."""

    def __init__(self, directory, name):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.name = directory, name
        self.key, self.certificate, self.pem = (directory / f"{name}.{ending}" for ending in ("key", "crt", "pem"))
        self.is_root = False

    def issue(self, name, subject=None, extensions=(LOCALHOST,), key="ec", days=30):
        """A certificate that this one signs. Without extensions, OpenSSL before 3.2 makes one of X.509 version 1."""
        new = Certificate(self.directory, name)
        request, file = self.directory / f"{name}.csr", self.directory / f"{name}.ext"
        file.write_text("\n".join(extensions))
        openssl("req", "-new", "-utf8", "-newkey", *KEYS[key], "-nodes", "-keyout", new.key, "-out", request,
                "-subj", subject or f"/CN={name}")
        openssl("x509", "-req", "-in", request, "-CA", self.certificate, "-CAkey", self.key, "-days", days,
                "-out", new.certificate, *(["-extfile", file] if extensions else []))
        if not self.is_root:
            new.certificate.write_text(new.certificate.read_text() + self.certificate.read_text())
        new.pem.write_text(new.key.read_text() + new.certificate.read_text())
        return new

    def self_signed(self, name, extensions):
        """A certificate in the same directory that signs itself, with only these extensions."""
        new = self.issue(name, extensions=extensions)
        new.is_root, file = True, self.directory / f"{name}.ext"
        openssl("x509", "-req", "-in", self.directory / f"{name}.csr", "-signkey", new.key, "-days", 30, "-out", new.certificate,
                *(["-extfile", file] if extensions else []))
        new.pem.write_text(new.key.read_text() + new.certificate.read_text())
        return new

    def pkcs12(self, *options):
        store = self.directory / f"{self.name}{''.join(options)}.p12"
        openssl("pkcs12", "-export", *options, "-name", self.name, "-inkey", self.key, "-in", self.certificate,
                "-passout", f"pass:{PASSWORD}", "-out", store)
        return store

    def key_store(self):
        """Properties of a broker or a Java client that presents this certificate."""
        return {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.pem)}

    def trust_store(self):
        """Properties of a broker or a Java client that trusts this certificate."""
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.certificate)}


def authority(directory, name="ca"):
    """A self-signed certificate."""
    new = Certificate(directory, name)
    new.is_root = True
    openssl("req", "-x509", "-newkey", *KEYS["ec"], "-nodes", "-keyout", new.key, "-out", new.certificate, "-days", 365,
            "-subj", f"/CN={name}", "-addext", "keyUsage=keyCertSign,digitalSignature")
    new.pem.write_text(new.key.read_text() + new.certificate.read_text())
    return new
