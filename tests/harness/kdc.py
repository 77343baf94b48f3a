"""An MIT KDC on the loopback, with all its files in one directory. Nothing is looked up in DNS."""

import os
import subprocess

from .broker import free_port
from .process import die_with_us, run, until_listens

REALM = "CORELOG.TEST"
MODULE = "com.sun.security.auth.module.Krb5LoginModule required"


class Kdc:
    def __init__(self, directory):
        self.directory, self.config, port = directory, directory / "krb5.conf", free_port()
        self.config.write_text(f"""[libdefaults]
  default_realm = {REALM}
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_uri_lookup = false
  dns_canonicalize_hostname = false
  qualify_shortname = ""
  rdns = false
  udp_preference_limit = 1
[realms]
  {REALM} = {{
    kdc = 127.0.0.1:{port}
  }}
""")
        profile = directory / "kdc.conf"
        profile.write_text(f"""[realms]
  {REALM} = {{
    kdc_listen = 127.0.0.1:{port}
    kdc_tcp_listen = 127.0.0.1:{port}
    database_name = {directory}/principals
    key_stash_file = {directory}/stash
  }}
[logging]
  default = FILE:{directory}/kdc.log
""")
        #: for programs that use MIT's library
        self.env = {**os.environ, "KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(profile), "KRB5CCNAME": f"{directory}/tickets"}
        run(["/usr/sbin/kdb5_util", "create", "-s", "-P", "master-secret"], env=self.env)
        self.process = subprocess.Popen(die_with_us(["/usr/sbin/krb5kdc", "-n"]), env=self.env)
        until_listens(port, self.process, (directory / "kdc.log").read_text, within=20, pause=0.01)

    def admin(self, *command):
        run(["/usr/sbin/kadmin.local", *command], env=self.env)

    def keytab(self, principal):
        """The principal's keytab; both are created on first use."""
        file = self.directory / f"{principal.replace('/', '_')}.keytab"
        if not file.exists():
            self.admin("addprinc", "-randkey", principal)
            self.admin("ktadd", "-k", file, principal)
        return file

    def jaas(self, principal, keytab=None):
        return f'{MODULE} useKeyTab=true storeKey=true keyTab="{keytab or self.keytab(principal)}" principal="{principal}@{REALM}";'

    def kinit(self, principal):
        """Fills the ticket cache of `env` and returns its path."""
        run(["kinit", "-k", "-t", self.keytab(principal), principal], env=self.env)
        return self.env["KRB5CCNAME"]

    def stop(self):
        self.process.kill()
        self.process.wait(30)
