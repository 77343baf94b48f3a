"""Certificate chains that are described as values and made by openssl when they are needed."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, replace
from pathlib import Path

from .certificates import openssl

AUTHORITY = "basicConstraints=critical,CA:TRUE"
KEYS = {
    "ec": "EC ec_paramgen_curve:P-256", "p384": "EC ec_paramgen_curve:P-384", "p521": "EC ec_paramgen_curve:P-521", "ed25519": "ED25519",
    "rsa": "RSA rsa_keygen_bits:2048", "rsa1024": "RSA rsa_keygen_bits:1024", "pss": "RSA-PSS rsa_keygen_bits:2048",
    "pss384": "RSA-PSS rsa_keygen_bits:2048 rsa_pss_keygen_md:sha384 rsa_pss_keygen_mgf1_md:sha384 rsa_pss_keygen_saltlen:48",
}


@dataclass(frozen=True)
class Spec:
    """A certificate; without an issuer it signs itself. Without extensions it is of X.509 version 1."""

    issuer: Spec | None
    subject: str
    extensions: tuple[str, ...]
    # A name in KEYS. Whatever follows a space tells keys of one type apart.
    key: str
    # Options of `openssl x509`.
    signing: str = ""
    # OpenSSL's `string_mask` for the subject.
    strings: str = "utf8only"

    def authority(self, *extensions: str, subject: str | None = None, key: str | None = None, **more: str) -> Spec:
        depth = len(self.chain())
        basic = () if any(line.startswith("basicConstraints") for line in extensions) else (AUTHORITY,)
        return Spec(self, subject or f"/O=Example/CN=Issuing {depth}", basic + extensions, key or f"ec {depth}", **more)

    def peer(self, *extensions: str, subject: str = "/O=Example/CN=The Peer", key: str = "ec peer", **more: str) -> Spec:
        return Spec(self, subject, ("subjectKeyIdentifier=hash", *extensions), key, **more)

    def version_1(self) -> Spec:
        return replace(self, extensions=())

    def chain(self) -> list[Spec]:
        """This certificate first, the root last."""
        return [self, *(self.issuer.chain() if self.issuer else [])]


def root(*extensions: str, subject: str = "/O=Example/CN=Root", key: str = "ec root", **more: str) -> Spec:
    return Spec(None, subject, extensions or (AUTHORITY,), key, **more)


class Files:
    """Makes each key, request and certificate once."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._numbers = directory, itertools.count(1)
        self._made: dict[object, Path] = {}

    def _new(self, text: str = "") -> Path:
        path = self._directory / f"{next(self._numbers)}.pem"
        path.write_text(text)
        return path

    def key(self, name: str) -> Path:
        if name not in self._made:
            algorithm, *options = KEYS[name.split()[0]].split()
            self._made[name] = self._new()
            openssl("genpkey", "-algorithm", algorithm, *(word for one in options for word in ("-pkeyopt", one)), "-out", self._made[name])
        return self._made[name]

    def _request(self, spec: Spec) -> Path:
        what = (spec.subject, spec.key, spec.strings)
        if what not in self._made:
            self._made[what], config = self._new(), self._new(f"[req]\ndistinguished_name=name\nstring_mask={spec.strings}\n[name]\n")
            openssl("req", "-new", "-utf8", "-config", config, "-key", self.key(spec.key), "-subj", spec.subject, "-out", self._made[what])
        return self._made[what]

    def certificate(self, spec: Spec) -> Path:
        if spec not in self._made:
            signer = ["-CA", self.certificate(spec.issuer), "-CAkey", self.key(spec.issuer.key)] if spec.issuer else ["-key", self.key(spec.key)]
            extensions = ["-extfile", self._new("\n".join(spec.extensions))] if spec.extensions else []
            self._made[spec] = self._new()
            openssl("x509", "-req", "-in", self._request(spec), *signer, *extensions, "-set_serial", next(self._numbers), "-days", 30,
                    *spec.signing.split(), "-out", self._made[spec])
        return self._made[spec]

    def bundle(self, specs: tuple[Spec, ...]) -> Path:
        if specs not in self._made:
            self._made[specs] = self._new("".join(self.certificate(spec).read_text() for spec in specs))
        return self._made[specs]
