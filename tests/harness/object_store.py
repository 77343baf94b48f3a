"""Object stores on the loopback: MinIO, a proxy in front of it that fails on demand, and Azurite.

Every node gets static dummy credentials and an explicit endpoint, so that none looks for a cloud's metadata service.
"""

import base64
import hashlib
import hmac
import http.client
import http.server
import itertools
import os
import re
import signal
import subprocess
import threading
import time
from email.utils import formatdate
from urllib.parse import parse_qsl, quote, unquote

import crc32c

from .observe import eventually
from .paths import TOOLS
from .process import die_with_us, free_port, until_listens

KEY_ID, SECRET = "dummy-key-id", "dummy-secret-key"


def _send(port, method, target, headers, body=b""):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, target, body, headers)
        response = connection.getresponse()
        return response.status, response.getheaders(), response.read()
    finally:
        connection.close()


class _Server:
    def _start(self, directory, argv, **variables):
        directory.mkdir(parents=True, exist_ok=True)
        log = directory / "server.log"
        with open(log, "ab") as out:
            environment = {"PATH": os.environ["PATH"], "HOME": str(directory), **variables}
            self.process = subprocess.Popen(die_with_us(argv), stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=environment)
        until_listens(self.port, self.process, log.read_text, within=120, pause=0.05)

    def pause(self):
        """It takes connections, and answers nothing."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def close(self):
        self.process.kill()
        self.process.wait(30)


class Minio(_Server):
    def __init__(self, directory):
        self.port, self._numbers = free_port(), itertools.count()
        argv = [TOOLS / "minio/bin/minio", "server", "--quiet", "--address", f"127.0.0.1:{self.port}", directory / "data"]
        self._start(directory, argv, MINIO_ROOT_USER=KEY_ID, MINIO_ROOT_PASSWORD=SECRET, MINIO_UPDATE="off", MINIO_BROWSER="off")
        eventually(lambda: self.request("GET", "/")[0] == 200, "MinIO serves", 120)

    def request(self, method, target, body=b"", port=None, **headers):
        """Signed with AWS Signature Version 4. Gives status, headers and body."""
        path, _, query = target.partition("?")
        path = quote(unquote(path))
        query = "&".join(f"{key}={quote(value, safe='')}" for key, value in sorted(parse_qsl(query, keep_blank_values=True)))
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope = f"{now[:8]}/us-east-1/s3/aws4_request"
        signed = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        lines = [method, path, query, *(f"{key}:{value}" for key, value in signed.items()), "", ";".join(signed), "UNSIGNED-PAYLOAD"]
        digest = f"AWS4{SECRET}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n" + hashlib.sha256("\n".join(lines).encode()).hexdigest()]:
            digest = hmac.digest(digest, text.encode(), "sha256")
        authorization = f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={';'.join(signed)}, Signature={digest.hex()}"
        return _send(port or self.port, method, f"{path}?{query}", {**signed, **headers, "Authorization": authorization}, body)

    def bucket(self):
        name = f"bucket-{next(self._numbers)}"
        assert self.request("PUT", f"/{name}")[0] == 200
        return Bucket(self, name)


class Bucket:
    def __init__(self, server, name):
        self.server, self.name, self.url = server, name, f"s3://{name}/kafka"

    def properties(self, port=None):
        """For a node. `port` is that of a `Proxy`."""
        return {
            "corelog.remote.url": self.url,
            "rsm.config.storage.s3.endpoint.url": f"http://127.0.0.1:{port or self.server.port}",
            "rsm.config.storage.s3.region": "us-east-1",
            "rsm.config.storage.aws.access.key.id": KEY_ID,
            "rsm.config.storage.aws.secret.access.key": SECRET,
        }

    def _keys(self, query):
        status, _, body = self.server.request("GET", f"/{self.name}?{query}")
        assert status == 200, body
        return re.findall("<Key>(.*?)</Key>", body.decode())

    def keys(self, suffix=""):
        """The first thousand."""
        return [key for key in self._keys("list-type=2") if key.endswith(suffix)]

    def unfinished_uploads(self, key):
        return self._keys(f"uploads&prefix={key}")

    def get(self, key):
        status, _, body = self.server.request("GET", f"/{self.name}/{key}")
        return body if status == 200 else None

    def configure(self, setting, xml):
        digest = {"Content-MD5": base64.b64encode(hashlib.md5(xml.encode()).digest()).decode()}
        assert self.server.request("PUT", f"/{self.name}?{setting}", xml.encode(), **digest)[0] == 200

    def put(self, key, body=b""):
        assert self.server.request("PUT", f"/{self.name}/{key}", body)[0] == 200


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards to MinIO, unless `fault(method, target)` or `check_upload(headers)` gives a status and an error code.
    With `sign` it takes unsigned requests, and so stands in for the XML API of Google Cloud Storage."""

    request_queue_size = 256

    def __init__(self, minio, sign=False, tls=None):
        self.minio, self.sign, self.fault = minio, sign, lambda method, target: None
        self.check_upload, self.authorization = lambda headers: None, None
        #: with `sign`: the headers of each upload, and the CRC-32C of its body in base64
        self.uploads = []
        super().__init__(("127.0.0.1", 0), _Forward)
        self.port = self.server_address[1]
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A killed node leaves broken connections."""


class _Forward(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self):
        proxy, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        proxy.authorization, is_upload = self.headers["Authorization"], self.command == "PUT" and body
        if is_upload and proxy.sign:
            proxy.uploads.append((self.headers, base64.b64encode(crc32c.crc32c(body).to_bytes(4, "big")).decode()))
        if fault := proxy.fault(self.command, self.path) or (is_upload and proxy.check_upload(self.headers)):
            status, headers, body = fault[0], [], f"<Error><Code>{fault[1]}</Code><Echo>{self.headers}</Echo></Error>".encode()
        elif proxy.sign:
            ranged = {"Range": self.headers["Range"]} if "Range" in self.headers else {}
            status, headers, body = proxy.minio.request(self.command, self.path, body, **ranged)
        else:
            status, headers, body = _send(proxy.minio.port, self.command, self.path, dict(self.headers), body)
        self.send_response_only(status)
        for name, value in [*headers, ("content-length", len(body))]:
            if name not in ("Content-Length", "Transfer-Encoding"):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = forward


class Azurite(_Server):
    """With one container."""

    ACCOUNT, KEY = "dummy", base64.b64encode(SECRET.encode()).decode()

    def __init__(self, directory):
        self.port = free_port()
        flags = ["--blobHost", "127.0.0.1", "--blobPort", self.port, "--inMemoryPersistence", "--skipApiVersionCheck"]
        self._start(directory, [TOOLS / "azurite/node_modules/.bin/azurite-blob", *flags], AZURITE_ACCOUNTS=f"{self.ACCOUNT}:{self.KEY}")
        assert self._request("PUT", restype="container")[0] == 201

    def _request(self, method, **query):
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *(f"{key}:{value}" for key, value in headers.items()), f"/{self.ACCOUNT}/{self.ACCOUNT}/kafka"]
        text = "\n".join(lines + [f"{key}:{value}" for key, value in sorted(query.items())])
        signature = base64.b64encode(hmac.digest(SECRET.encode(), text.encode(), "sha256")).decode()
        target = f"/{self.ACCOUNT}/kafka?" + "&".join(f"{key}={value}" for key, value in query.items())
        return _send(self.port, method, target, {**headers, "Authorization": f"SharedKey {self.ACCOUNT}:{signature}"})

    def properties(self):
        connection = f"AccountName={self.ACCOUNT};AccountKey={self.KEY};BlobEndpoint=http://127.0.0.1:{self.port}/{self.ACCOUNT};"
        return {"corelog.remote.url": "az://kafka", "rsm.config.storage.azure.connection.string": connection}

    def keys(self, suffix=""):
        listing = self._request("GET", restype="container", comp="list")[2].decode()
        return [key for key in re.findall("<Name>(.*?)</Name>", listing) if key.endswith(suffix)]
