import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Takes pairs of PEM files, a trust store and a chain. Prints for each what Java says to the chain from a client and from a server. */
public class TrustVerdicts {
    public static void main(String[] files) throws Exception {
        for (int at = 0; at < files.length; at += 2) {
            KeyStore store = KeyStore.getInstance("JKS");
            store.load(null, null);
            for (X509Certificate trusted : read(files[at])) store.setCertificateEntry("entry" + store.size(), trusted);
            TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
            factory.init(store);
            X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];
            System.out.println(verdict(manager, files[at + 1], true) + "\t" + verdict(manager, files[at + 1], false));
        }
    }

    static String verdict(X509TrustManager manager, String chain, boolean isClient) throws Exception {
        try {
            // TLS 1.3 passes this key exchange.
            if (isClient) manager.checkClientTrusted(read(chain), "UNKNOWN");
            else manager.checkServerTrusted(read(chain), "UNKNOWN");
            return "admitted";
        } catch (CertificateException | RuntimeException refusal) {
            return refusal.toString().replaceAll("\\s+", " ");
        }
    }

    static X509Certificate[] read(String file) throws Exception {
        try (InputStream in = Files.newInputStream(Path.of(file))) {
            return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new X509Certificate[0]);
        }
    }
}
