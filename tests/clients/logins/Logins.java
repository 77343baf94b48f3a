import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Apache Kafka's client for harness/logins.py. */
public class Logins {
    public static void main(String[] arguments) throws Exception {
        for (JsonNode login : new ObjectMapper().readTree(System.in)) {
            try {
                System.out.println(roundTrip(login) ? "ok" : "read another record");
            } catch (Exception e) {
                System.out.println((e + " " + e.getCause()).replace('\n', ' '));
            }
        }
    }

    static boolean roundTrip(JsonNode login) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("fetch.max.wait.ms", 10, "enable.metrics.push", false));
        login.get("settings").properties().forEach(entry -> settings.put(entry.getKey(), entry.getValue().asText()));
        String topic = login.get("topic").asText(), value = login.get("value").asText();
        long offset;
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var record = new ProducerRecord<String, String>(topic, 0, null, value);
            offset = producer.send(record).get().offset();
            Thread.sleep((long) (login.get("seconds").asDouble() * 1000));
            producer.send(record).get();
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            return consumer.poll(Duration.ofSeconds(60)).iterator().next().value().equals(value);
        }
    }
}
