package org.apache.kafka.security.minikdc;

import java.io.*;
import java.nio.file.Files;
import java.util.*;

/** Hides the tests' Kerberos server. All tests share the MIT KDC that run.sh starts. */
public class MiniKdc {
    public MiniKdc(Properties config, File directory) {}

    public static Properties createConfig() {
        return new Properties();
    }

    public void start() {}

    public void stop() {}

    public void createPrincipal(File keytab, List<String> principals) throws Exception {
        Files.deleteIfExists(keytab.toPath()); // MIT's tools refuse an empty file
        for (String principal : principals) {
            admin("addprinc -randkey " + principal); // an earlier test may have added it
            admin("ktadd -norandkey -k \"" + keytab + "\" " + principal);
        }
        if (!keytab.exists()) throw new IOException("kadmin.local wrote no keytab: see jvm.log");
    }

    private static void admin(String query) throws Exception {
        new ProcessBuilder("/usr/sbin/kadmin.local", "-q", query).inheritIO().start().waitFor();
    }
}
