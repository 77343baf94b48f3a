// Apache Kafka's clients during the faults: `java Workload.java SERVERS SEED DRAIN_SECONDS`. Each line of output is an event
// that history.py checks. At the end of the input the writers stop and the readers catch up.
import java.time.Duration;
import java.time.LocalTime;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Workload {
    static final int PARTITIONS = 3;
    static final Duration POLL = Duration.ofMillis(200);
    /** The end of what was acknowledged in each partition of `plain`. */
    static final Map<TopicPartition, Long> ends = new ConcurrentHashMap<>();
    static final Set<String> undelivered = ConcurrentHashMap.newKeySet();
    static volatile boolean stopping, written;
    static String servers;

    interface Client {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        servers = args[0];
        Random random = new Random(Long.parseLong(args[1]));
        AtomicLong numbers = new AtomicLong();
        List<Thread> writers = new ArrayList<>(List.of(start("plain", () -> write(numbers))));
        // Three ids in each partition of __transaction_state, so that they share requests between brokers.
        for (String id : "t0 t1 t2 t3 t4 t5 t6 t7 t8".split(" ")) writers.add(start(id, () -> transact(id, numbers, random)));
        List<Thread> readers = List.of(
            start("reader", Workload::read), start("share", Workload::share),
            start("classic", () -> copy("classic")), start("consumer", () -> copy("consumer")));
        System.in.readAllBytes();
        stopping = true;
        for (Thread writer : writers) writer.join();
        written = true;
        long deadline = System.nanoTime() / 1_000_000 + 1000 * Long.parseLong(args[2]);
        for (Thread reader : readers) reader.join(Math.max(1, deadline - System.nanoTime() / 1_000_000));
        System.exit(0);
    }

    /** Starts a client again after each failure, as an application would. */
    static Thread start(String name, Client client) {
        Thread thread = new Thread(() -> {
            while (true) {
                try {
                    Thread.sleep(100);
                    client.run();
                    return;
                } catch (Exception e) {
                    error(name, e);
                }
            }
        }, name);
        thread.start();
        return thread;
    }

    static void event(Object... words) {
        System.out.println(String.join(" ", Arrays.stream(words).map(String::valueOf).toList()));
    }

    static void error(String name, Throwable e) {
        while (e.getCause() != null) e = e.getCause();
        event("error", LocalTime.now(), name, e.getClass().getSimpleName(), String.valueOf(e.getMessage()).replace('\n', ' '));
    }

    static Map<String, Object> config(Object... pairs) {
        Map<String, Object> config = new HashMap<>(Map.of(
            "bootstrap.servers", servers, "request.timeout.ms", 3000, "metadata.max.age.ms", 2000, "enable.metrics.push", false));
        for (int i = 0; i < pairs.length; i += 2) config.put((String) pairs[i], pairs[i + 1]);
        return config;
    }

    static Producer<String, String> producer(Object... pairs) {
        return new KafkaProducer<>(config(pairs), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(Object... pairs) {
        var config = config(pairs);
        config.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void write(AtomicLong numbers) throws Exception {
        try (var producer = producer("delivery.timeout.ms", 600_000, "linger.ms", 20)) {
            for (int sent = 0; !stopping; sent++) {
                String value = "plain:" + numbers.getAndIncrement();
                undelivered.add(value);
                var acked = producer.send(new ProducerRecord<>("plain", sent % PARTITIONS, null, value), (at, e) -> {
                    if (e != null) {
                        error("plain", e);
                        undelivered.remove(value);
                        return;
                    }
                    event("acked", "plain", at.partition(), at.offset(), value);
                    ends.merge(new TopicPartition("plain", at.partition()), at.offset() + 1, Math::max);
                });
                // A leader that does not know a producer accepts any sequence number, so a first batch could be overtaken.
                if (sent < PARTITIONS) acked.get();
                Thread.sleep(5);
            }
        }
    }

    static void transact(String id, AtomicLong numbers, Random random) throws Exception {
        var producer = producer("transactional.id", id);
        try {
            producer.initTransactions();
            while (!stopping) {
                String value = id + ":" + numbers.getAndIncrement();
                producer.beginTransaction();
                for (int p = 0; p < PARTITIONS; p++) producer.send(new ProducerRecord<>("txn", p, null, value));
                producer.flush();
                Thread.sleep(random.nextInt(100));
                if (random.nextInt(4) == 0) {
                    producer.abortTransaction();
                    event("aborted", value);
                } else {
                    event("committing", value);
                    producer.commitTransaction();
                    event("committed", value);
                }
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    static void read() {
        try (var consumer = consumer()) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int p = 0; p < PARTITIONS; p++) partitions.addAll(List.of(new TopicPartition("plain", p), new TopicPartition("txn", p)));
            consumer.assign(partitions);
            while (!written) {
                for (var record : consumer.poll(POLL)) event("seen", record.topic(), record.partition(), record.offset(), record.value());
            }
        }
    }

    /** Copies `plain` exactly once. It regularly goes back to its committed offsets, so that a wrong one shows in the copy. */
    static void copy(String protocol) throws Exception {
        String name = "copy-" + protocol;
        var producer = producer("transactional.id", name);
        try (var consumer = consumer("group.id", name, "group.protocol", protocol)) {
            producer.initTransactions();
            consumer.subscribe(List.of("plain"));
            BooleanSupplier caughtUp = () -> consumer.committed(ends.keySet()).entrySet().stream()
                .filter(at -> at.getValue() != null && at.getValue().offset() >= ends.get(at.getKey())).count() == PARTITIONS;
            for (int round = 0; !written || !caughtUp.getAsBoolean(); round++) {
                var records = consumer.poll(POLL);
                if (records.isEmpty()) continue;
                producer.beginTransaction();
                for (var record : records) producer.send(new ProducerRecord<>(name, record.partition(), null, record.value()));
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                event("copied", protocol, records.count());
                if (round % 2 == 0) {
                    consumer.committed(records.partitions()).forEach((partition, at) -> consumer.seek(partition, at == null ? 0 : at.offset()));
                }
                Thread.sleep(50);
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    static void share() throws Exception {
        try (var consumer = new KafkaShareConsumer<>(config("group.id", "share"), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("plain"));
            while (!written || !undelivered.isEmpty()) {
                var records = consumer.poll(POLL);
                for (var record : records) {
                    event("delivered", record.value());
                    undelivered.remove(record.value());
                }
                consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, failure) -> failure.ifPresentOrElse(
                    e -> error("share", e),
                    () -> records.records(partition.topicPartition()).forEach(record -> event("accepted", record.value()))));
                Thread.sleep(50);
            }
        }
    }
}
