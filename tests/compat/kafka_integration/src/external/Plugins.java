package external;

import java.io.IOException;
import java.nio.file.*;
import java.util.Properties;

/** Replaces the tests' Java plugins by settings that have the same effect. */
class Plugins {
    private static final String BUILDER = "principal.builder.class",
            AUTHORIZER = "authorizer.class.name";
    private static final String RULES = "ssl.principal.mapping.rules";
    private static final String SERVER_RULES =
            "RULE:^O=A server,.*$/server/,RULE:^.*,CN=super-user$/server/,";
    private static final String STORAGE = "remote.log.storage.manager.class.name";
    private static final String METADATA = "remote.log.metadata.manager.class.name";
    private static final String AIVEN = "io.aiven.kafka.tieredstorage.";

    /** Throws NeedsInternals if a plugin remains. */
    static void replace(Properties p, String clusterId) throws IOException {
        replacePrincipalBuilder(p);
        // The other tests of tiered storage look into their plugin.
        boolean needsOnlyAStore =
                p.containsKey(STORAGE)
                        && Runner.name.matches(
                                ".*(WithTieredStore|WithRemoteStore|RemoteTopicCrud|GetOffsetShell|ShareConsumer).*")
                        && !p.getProperty(STORAGE).contains("$");
        // Aiven's plugin does not load in Kafka 4.4, which keeps the test's own.
        if (needsOnlyAStore && Node.KAFKA) return;
        if (needsOnlyAStore) useAivenPlugin(p, clusterId);
        for (String key : p.stringPropertyNames())
            if (key.matches(".*(class|class.name|reporters|assignors)")
                    && p.getProperty(key)
                            .matches(
                                    ".*(Test|Mock|NoOp|\\$|RackAwareAssignor|Custom|InMemory|Dummy|GroupedUser|LocalTiered).*"))
                throw new NeedsInternals("a Java plugin in " + key);
    }

    private static void replacePrincipalBuilder(Properties p) {
        String builder = p.getProperty(BUILDER, "");
        if (builder.endsWith("ReturningAuthorized")) { // together they allow everything
            p.remove(AUTHORIZER);
        } else if (builder.contains(".SslEndToEndAuthorizationTest")) {
            p.put(RULES, SERVER_RULES + "DEFAULT");
        } else if (Runner.name.matches(".*\\.SslAdminIntegrationTest#(?!.*ynchronous).*")) {
            p.put(RULES, SERVER_RULES + "RULE:^.*,CN=client$/client/,RULE:^.*$/ANONYMOUS/");
            p.put(AUTHORIZER, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        } else return;
        p.remove(BUILDER);
    }

    private static void useAivenPlugin(Properties p, String clusterId) throws IOException {
        Path root = Files.createDirectories(Runner.OUT.resolve("tmp/remote-" + clusterId));
        String prefix = p.getProperty("remote.log.storage.manager.impl.prefix", "rsm.config.");
        p.keySet().removeIf(key -> key.toString().startsWith(prefix));
        p.put(STORAGE, AIVEN + "RemoteStorageManager");
        p.put(prefix + "storage.backend.class", AIVEN + "storage.filesystem.FileSystemStorage");
        p.put(prefix + "storage.root", root.toString());
        p.put(prefix + "chunk.size", "65536");
        if (p.getProperty(METADATA, "").contains("NoOp")) {
            p.remove(METADATA);
            p.put("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
            p.put("rlmm.config.remote.log.metadata.topic.replication.factor", "1");
        }
    }
}
