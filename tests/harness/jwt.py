"""Tokens signed by openssl, and an OAuth provider's JWKS endpoint."""

import base64
import json
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .sasl import PACKAGE

ISSUER, AUDIENCE = "test-issuer", "kafka"
#: algorithm and bytes of a coordinate
CURVES = {"P-256": ("ES256", 32), "P-384": ("ES384", 48), "P-521": ("ES512", 66)}


def encode(part):
    return base64.urlsafe_b64encode(part if isinstance(part, bytes) else json.dumps(part).encode()).decode().rstrip("=")


def claims(**changed):
    """Valid ones for alice; None removes one."""
    now = int(time.time())
    merged = {"sub": "alice", "iss": ISSUER, "aud": AUDIENCE, "iat": now - 600, "exp": now + 3600, **changed}
    return {name: value for name, value in merged.items() if value is not None}


def unsecured(**changed):
    return f"{encode({'alg': 'none'})}.{encode(claims(**changed))}."


def validator_keys(url):
    """The keys of a listener that verifies tokens with the JWKS at `url`."""
    return {
        "oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "oauthbearer.sasl.oauthbearer.jwks.endpoint.url": url,
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": f"other,{AUDIENCE}",
    }


def allow_urls(broker, *urls):
    broker.prefix = ["env", f"JAVA_TOOL_OPTIONS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={','.join(urls)}"]


def _openssl(*argv, input=b""):
    return subprocess.run(["openssl", *map(str, argv)], input=input, capture_output=True, check=True, timeout=60).stdout


class SigningKey:
    """RSA without a curve."""

    def __init__(self, directory, name, curve=None):
        self.name, self.file = name, directory / f"{name}.signing-key"
        self.algorithm, self.size = CURVES.get(curve, ("RS256", None))
        _openssl("genpkey", "-out", self.file, "-algorithm", *(["EC", "-pkeyopt", f"ec_paramgen_curve:{curve}"] if curve else ["RSA"]))
        if curve:
            point = _openssl("pkey", "-in", self.file, "-pubout", "-outform", "DER")[-2 * self.size :]
            self.jwk = {"kid": name, "kty": "EC", "crv": curve, "x": encode(point[: self.size]), "y": encode(point[self.size :])}
        else:
            modulus = _openssl("rsa", "-in", self.file, "-modulus", "-noout").decode().split("=")[1]
            self.jwk = {"kid": name, "kty": "RSA", "use": "sig", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}

    def token(self, header=None, **changed):
        header = {"alg": self.algorithm, "kid": self.name, **(header or {})}
        signed = f"{encode(header)}.{encode(claims(**changed))}"
        pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] if header["alg"].startswith("PS") else []
        signature = _openssl("dgst", f"-sha{header['alg'][2:]}", "-sign", self.file, *pss, input=signed.encode())
        if self.size:
            numbers = _openssl("asn1parse", "-inform", "DER", input=signature).splitlines()[1:]
            signature = b"".join(int(line.rsplit(b":", 1)[1], 16).to_bytes(self.size, "big") for line in numbers)
        return f"{signed}.{encode(signature)}"


def jwks(*keys):
    return json.dumps({"keys": [key.jwk for key in keys]})


class Provider(ThreadingHTTPServer):
    """Serves `body` on the loopback, or status 503 while that is None."""

    def __init__(self, body, certificate=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.body, self.requests = body, 0
        self.url = f"http{'s' if certificate else ''}://127.0.0.1:{self.server_port}/jwks"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate.pem)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = (self.server.body or "").encode()
        self.server.requests += 1
        self.send_response(200 if body else 503)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
