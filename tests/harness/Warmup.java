import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Exit;

/** Loads the classes that brokers, clients and tools commonly use, for jvm.py's archive. Arguments: server.properties, address. */
public class Warmup {
    static void tool(String type, String... args) throws ReflectiveOperationException {
        Class.forName(type).getMethod("main", String[].class).invoke(null, (Object) args);
    }

    public static void main(String[] args) throws Exception {
        Exit.setExitProcedure((code, message) -> { });
        try {
            tool("kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", args[0]);
        } catch (java.lang.reflect.InvocationTargetException e) {
            // Scala's Exit.exit throws when the exit procedure returns.
            if (!(e.getCause() instanceof AssertionError)) throw e;
        }
        var config = kafka.server.KafkaConfig.fromProps(org.apache.kafka.common.utils.Utils.loadProps(args[0]));
        new kafka.server.KafkaRaftServer(config, org.apache.kafka.common.utils.Time.SYSTEM).startup();
        tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", args[1], "--create", "--topic", "t");
        Map<String, Object> client = Map.of(
            "bootstrap.servers", args[1], "transactional.id", "t", "group.id", "g", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("t", "value"));
            producer.commitTransaction();
        }
        try (var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            while (consumer.poll(Duration.ofSeconds(1)).isEmpty()) { }
        }
        tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", args[1], "--describe");
        Runtime.getRuntime().halt(0);
    }
}
