"""Headless Chromium, driven by the DevTools protocol over a pipe. `CHROMIUM` names another executable."""

import base64
import json
import os
import select
import subprocess

from .observe import eventually
from .process import Late, die_with_us

FLAGS = [
    "--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "Home": 36, "ArrowLeft": 37, "ArrowDown": 40, "/": 191}
DEADLINE = 90


class Browser:
    """One tab. `errors` collects its uncaught exceptions and violations of the content security policy."""

    def __init__(self, directory):
        argv = [os.environ.get("CHROMIUM", "chromium"), *FLAGS, f"--user-data-dir={directory}/profile"]
        argv += ["--no-sandbox"] if os.geteuid() == 0 else []
        self.log = directory / "chromium.log"
        with open(self.log, "wb") as log:
            on_descriptors_3_and_4 = ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >&2', "sh", *argv, "about:blank"]
            self.process = subprocess.Popen(die_with_us(on_descriptors_3_and_4), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)
        self.received, self.last_id, self.session, self.errors = b"", 0, {}, []
        self.session = self.call("Target.attachToTarget", flatten=True, **self.call("Target.createTarget", url="about:blank"))
        self.call("Runtime.enable")
        self.call("Log.enable")
        self.call("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.emulate()

    def _receive(self):
        while b"\0" not in self.received:
            chunk = select.select([self.process.stdout], [], [], DEADLINE)[0] and self.process.stdout.read(1 << 20)
            assert chunk, f"Chromium does not respond:\n{self.log.read_text()[-2000:]}"
            self.received += chunk
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **params):
        self.last_id += 1
        self.process.stdin.write(json.dumps({"id": self.last_id, "method": method, "params": params, **self.session}).encode() + b"\0")
        while (message := self._receive()).get("id") != self.last_id:
            event = message.get("params", {})
            if "exceptionDetails" in event or event.get("entry", {}).get("source") == "security":
                self.errors.append(event)
        assert "result" in message, message
        return message["result"]

    def evaluate(self, expression):
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def emulate(self, phone=False, dark=False):
        self.call("Emulation.setDeviceMetricsOverride", width=375 if phone else 1280, height=860, deviceScaleFactor=1, mobile=phone)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}])

    def open(self, url):
        self.evaluate("document.querySelector('main')?.replaceChildren()")
        if self.evaluate("location.href") == url:
            self.call("Page.navigate", url="about:blank")
        self.call("Page.navigate", url=url)
        return self

    def texts(self, selector):
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(it => it.innerText)")

    def sees(self, *texts, within="body"):
        """Waits until all `texts` are shown."""
        try:
            eventually(lambda: any(all(text in shown for text in texts) for shown in self.texts(within)), texts, DEADLINE)
        except Late as late:
            raise Late(f"{late}\n{self.texts('body')}\n{self.errors}") from None
        return self

    def press(self, *keys):
        for key in keys:
            event = {"key": key, "windowsVirtualKeyCode": KEY_CODES[key]}
            self.call("Input.dispatchKeyEvent", type="keyDown", text={"Enter": "\r", "/": "/", " ": " "}.get(key, ""), **event)
            self.call("Input.dispatchKeyEvent", type="keyUp", **event)
        return self

    def type(self, text):
        self.evaluate("document.activeElement.select()")
        self.call("Input.insertText", text=text)
        return self

    def tab_to(self, label):
        """Presses Tab until the label of the focused element begins with `label`."""
        name = "(it => it.tabIndex < 0 ? '' : it.ariaLabel ?? (it.labels?.[0] ?? it).innerText)(document.activeElement)"
        for _ in range(200):
            if self.press("Tab").evaluate(name).startswith(label):
                return self
        raise AssertionError(f"the keyboard does not reach {label!r} in {self.texts('body')}")

    def activate(self, label):
        return self.tab_to(label).press("Enter")

    def fill(self, **texts):
        """Types into the fields with these labels, with `_` for a space. In a list, it chooses the option."""
        for label, text in texts.items():
            if self.tab_to(label.replace("_", " ")).evaluate("document.activeElement.tagName") != "SELECT":
                self.type(str(text))
                continue
            self.press("Home")
            self.press(*["ArrowDown"] * self.evaluate("[...document.activeElement.options].map(it => it.text)").index(text))
        return self

    def download(self, label, path):
        """Activates `label`, and returns the text of the file that the page saves under the name of `path`."""
        path.unlink(missing_ok=True)
        self.call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(path.parent))
        self.activate(label)
        eventually(lambda: path.exists() and path.stat().st_size, f"the download of {path.name}", DEADLINE)
        return path.read_bytes().decode()

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    def close(self):
        self.process.terminate()
        self.process.wait(DEADLINE)
