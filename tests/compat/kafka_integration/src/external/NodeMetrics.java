package external;

import com.yammer.metrics.core.*;

import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

import java.util.List;
import java.util.Map;
import java.util.function.ToLongFunction;

/** The metrics that tests look up in their own JVM, with values from the nodes. */
class NodeMetrics {
    private static final String UNCLEAN_METER = "UncleanLeaderElectionsPerSec";
    private static final String UNCLEAN =
            "kafka_controller_controllerstats_uncleanleaderelections_total";
    private static final String RENEWALS_METER = "ackType=Renew";
    private static final String RENEWALS =
            "kafka_server_sharegroupmetrics_recordacknowledgements_total";
    private static final String THROTTLE_HISTOGRAM =
            "kafka.network:type=RequestMetrics,name=ThrottleTimeMs,request=";
    private static final String THROTTLE_TIME =
            "kafka_network_requestmetrics_throttletime_seconds_sum";
    private static final String SOCKETS = "kafka_server_socket_server_metrics_";
    private static final String EXPIRED = SOCKETS + "expired_connections_killed_total";
    private static final Map<String, String> OF_BROKER =
            Map.of(
                    "expired-connections-killed-count", EXPIRED,
                    "failed-authentication-total", SOCKETS + "failed_authentication_total",
                    "successful-authentication-total", SOCKETS + "successful_authentication_total",
                    "failed-reauthentication-total", SOCKETS + "failed_reauthentication_total",
                    "successful-reauthentication-total",
                            SOCKETS + "successful_reauthentication_total");

    /** Called for each node, because tests empty the registry. */
    static void register() throws ReflectiveOperationException {
        var registry = KafkaYammerMetrics.defaultRegistry();
        registry.newGauge(
                new MetricName("external", "Node", "ExpiredConnectionsKilledCount"),
                new Gauge<Double>() {
                    @Override
                    public Double value() {
                        return Node.ALL.values().stream().mapToDouble(n -> n.sum(EXPIRED)).sum();
                    }
                });
        meter(UNCLEAN_METER, node -> node.sum(UNCLEAN));
        meter(RENEWALS_METER, node -> node.sum(RENEWALS, "Renew"));
        if (Runner.name.contains("QuotaTest"))
            for (String request : List.of("Produce", "FetchConsumer"))
                meter(
                        THROTTLE_HISTOGRAM + request,
                        node -> node.sum(THROTTLE_TIME, '"' + request + '"'));
    }

    /** Only one node counts in these tests, and all nodes of KafkaHost show its meter. */
    private static void meter(String name, ToLongFunction<Node> count)
            throws ReflectiveOperationException {
        Meter meter =
                ServerView.fake(
                        Meter.class,
                        (m, a) ->
                                switch (m) {
                                    case "count" ->
                                            Node.ALL.values().stream()
                                                    .mapToLong(count)
                                                    .max()
                                                    .orElse(0);
                                    case "processWith", "stop" -> null;
                                    default -> ServerView.NONE;
                                });
        var add =
                MetricsRegistry.class.getDeclaredMethod("getOrAdd", MetricName.class, Metric.class);
        add.setAccessible(true);
        add.invoke(
                KafkaYammerMetrics.defaultRegistry(),
                name.contains(":")
                        ? new MetricName("external", "Node", name, null, name)
                        : new MetricName("external", "Node", name),
                meter);
    }

    static Metrics of(Node node) {
        if (Runner.name.matches(".*(ClientId|User)QuotaTest.*")) return Quotas.metrics(node);
        if (!Runner.name.matches(".*(EndToEndAuthorization|GssapiAuthentication).*"))
            throw new NeedsInternals("KafkaBroker.metrics");
        var metrics = new Metrics();
        OF_BROKER.forEach(
                (name, sample) ->
                        metrics.addMetric(
                                metrics.metricName(name, "external"),
                                (Measurable) (config, now) -> node.sum(sample)));
        return metrics;
    }

    /** In KafkaHost: the same metrics under corelog's names. */
    static void print(Metrics metrics, StringBuilder out) {
        metrics.metrics()
                .forEach(
                        (name, metric) -> {
                            if (name.name().equals("throttle-time")
                                    && (Double) metric.metricValue() > 0)
                                out.append(
                                        Quotas.THROTTLED
                                                + "{%s} 1\n"
                                                        .formatted(
                                                                Quotas.KEYS.get(
                                                                        name.group()
                                                                                .toLowerCase())));
                            if (OF_BROKER.containsKey(name.name()))
                                out.append(
                                        OF_BROKER.get(name.name())
                                                + " "
                                                + metric.metricValue()
                                                + "\n");
                        });
        KafkaYammerMetrics.defaultRegistry()
                .allMetrics()
                .forEach(
                        (name, metric) -> {
                            if (name.toString().startsWith(THROTTLE_HISTOGRAM))
                                out.append(
                                        THROTTLE_TIME
                                                + "{\"%s\"} %s\n"
                                                        .formatted(
                                                                name.toString()
                                                                        .replace(
                                                                                THROTTLE_HISTOGRAM,
                                                                                ""),
                                                                ((Histogram) metric).max()));
                            if (name.toString().contains(RENEWALS_METER))
                                out.append(RENEWALS + "{Renew} " + ((Meter) metric).count() + "\n");
                            if (name.getName().equals(UNCLEAN_METER))
                                out.append(UNCLEAN + " " + ((Meter) metric).count() + "\n");
                        });
    }
}
