package external;

import kafka.server.KafkaApis;

import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.*;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.Time;
import org.mockito.Mockito;

import java.util.*;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;

/** What the tests of client quotas read in a broker. */
class Quotas {
    static final String THROTTLED = "corelog_quota_throttled_total";
    static final Map<String, String> KEYS =
            Map.of(
                    "produce",
                    "producer_byte_rate",
                    "fetch",
                    "consumer_byte_rate",
                    "request",
                    "request_percentage");
    private static final String ABSENT = "(absent)";

    /** The tests wait with these until the node has applied a quota. */
    static Object managers(Node node) throws ReflectiveOperationException {
        Class<?> type = KafkaApis.class.getMethod("quotas").getReturnType();
        var parts =
                Stream.of(type.getRecordComponents())
                        .map(part -> manager(node, part.getType(), KEYS.get(part.getName())));
        return type.getConstructors()[0].newInstance(parts.toArray());
    }

    private static Object manager(Node node, Class<?> type, String key) {
        if (key == null) return null;
        return ServerView.fake(
                type,
                (m, a) ->
                        m.equals("quota")
                                ? quota(node, key, (KafkaPrincipal) a[0], (String) a[1])
                                : ServerView.NONE);
    }

    /** In Kafka's order of precedence. Null names the default. */
    private static Quota quota(Node node, String key, KafkaPrincipal principal, String clientId) {
        var entities = node.image().clientQuotas().entities();
        for (String user : Arrays.asList(principal.getName(), null, ABSENT))
            for (String client : Arrays.asList(clientId, null, ABSENT)) {
                var names = new HashMap<String, String>();
                names.put(ClientQuotaEntity.USER, user);
                names.put(ClientQuotaEntity.CLIENT_ID, client);
                names.values().removeIf(ABSENT::equals);
                var found = entities.get(new ClientQuotaEntity(names));
                if (found != null && found.quotas().containsKey(key))
                    return Quota.upperBound(found.quotas().get(key));
            }
        return Quota.upperBound(Long.MAX_VALUE);
    }

    /**
     * Each test has one producer and one consumer, so the kind of quota tells who was throttled.
     */
    static Metrics metrics(Node node) {
        var byName =
                new HashMap<MetricName, KafkaMetric>() {
                    @Override
                    public KafkaMetric get(Object key) {
                        var name = (MetricName) key;
                        if (name.group().equals("Request"))
                            throw new NeedsInternals("the metric exempt-request-time");
                        var value = new Throttled(node, KEYS.get(name.group().toLowerCase()));
                        return new KafkaMetric(this, name, value, new MetricConfig(), Time.SYSTEM);
                    }
                };
        Metrics metrics = Mockito.spy(new Metrics());
        Mockito.doReturn(byName).when(metrics).metrics();
        return metrics;
    }

    /**
     * A test reads this in a busy loop between its records. A scrape for each would keep it below
     * its quota.
     */
    private static class Throttled implements Measurable {
        private final Node node;
        private final String key;
        private long count, scrapedAt;

        Throttled(Node node, String key) {
            this.node = node;
            this.key = key;
        }

        @Override
        public double measure(MetricConfig config, long now) {
            LockSupport.parkNanos(100_000);
            if (now - scrapedAt > 500) {
                count = node.sum(THROTTLED, key);
                scrapedAt = now;
            }
            return count == 0 ? Double.NaN : count;
        }
    }
}
