package org.apache.kafka.security.minikdc;

/**
 * Hides the tests' Kerberos server, so that the SASL tests that do not start it load without its
 * libraries.
 */
public class MiniKdc {
    public static java.util.Properties createConfig() {
        return new java.util.Properties();
    }
}
