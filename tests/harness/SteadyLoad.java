import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * Java's default producer at 120 records/s, over all partitions: SteadyLoad BOOTSTRAP TOPIC [PROPERTIES].
 * Each line of input asks for the longest wait for an acknowledgement since the last such line. At the end of
 * the input it reads the topic, and counts the records that failed, are missing or are there twice.
 */
public class SteadyLoad {
    static final long INTERVAL_NS = 1_000_000_000L / 120;
    static final AtomicLong pauseNs = new AtomicLong();
    static final AtomicInteger sent = new AtomicInteger(), failed = new AtomicInteger();

    public static void main(String[] args) throws Exception {
        var properties = new Properties();
        if (args.length > 2) properties.load(new FileReader(args[2]));
        properties.put("bootstrap.servers", args[0]);
        var topic = args[1];
        try (var producer = new KafkaProducer<>(properties, new IntegerSerializer(), new IntegerSerializer())) {
            int partitions = producer.partitionsFor(topic).size();
            for (int n = 0; n < partitions; n++) send(producer, topic, partitions);
            producer.flush();
            pauseNs.set(0);
            var stop = new AtomicBoolean();
            var sender = new Thread(() -> {
                for (long next = System.nanoTime(); !stop.get(); LockSupport.parkNanos((next += INTERVAL_NS) - System.nanoTime())) {
                    send(producer, topic, partitions);
                }
            });
            sender.start();
            System.out.println("started");
            var input = new BufferedReader(new InputStreamReader(System.in));
            while (input.readLine() != null) {
                producer.flush(); // a record that still waits belongs to this period
                System.out.println("pause " + pauseNs.getAndSet(0) / 1e9);
            }
            stop.set(true);
            sender.join();
        }
        check(properties, topic);
    }

    static void send(KafkaProducer<Integer, Integer> producer, String topic, int partitions) {
        int number = sent.getAndIncrement();
        long start = System.nanoTime();
        producer.send(new ProducerRecord<>(topic, number % partitions, null, number), (metadata, error) -> {
            pauseNs.accumulateAndGet(System.nanoTime() - start, Math::max);
            if (error != null && failed.getAndIncrement() == 0) error.printStackTrace();
        });
    }

    static void check(Properties properties, String topic) {
        var copies = new int[sent.get()];
        try (var consumer = new KafkaConsumer<>(properties, new IntegerDeserializer(), new IntegerDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(found -> new TopicPartition(topic, found.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> copies[record.value()]++);
            }
        }
        int lost = 0, doubled = 0;
        for (int count : copies) {
            if (count == 0) lost++;
            if (count > 1) doubled++;
        }
        System.out.printf("{\"sent\": %d, \"failed\": %d, \"lost\": %d, \"doubled\": %d}%n", sent.get(), failed.get(), lost, doubled);
    }
}
