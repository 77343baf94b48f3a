import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.aiven.kafka.tieredstorage.RemoteStorageManager;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager.IndexType;

/** PluginCopy FROM TO SCRATCH key=value...: Aiven's plugin reads every segment in one directory and writes it to another. */
public class PluginCopy {
    public static void main(String[] args) throws Exception {
        RemoteStorageManager from = manager(args[0], args), to = manager(args[1], args);
        for (Path manifest : Files.walk(Path.of(args[0])).filter(path -> path.toString().endsWith(".rsm-manifest")).toList()) {
            RemoteLogSegmentMetadata segment = describe(new ObjectMapper().readTree(manifest.toFile()));
            Map<IndexType, Path> indexes = new HashMap<>();
            for (IndexType type : IndexType.values()) {
                if (type != IndexType.TRANSACTION || !segment.isTxnIdxEmpty()) {
                    indexes.put(type, Files.write(Path.of(args[2], type.name()), from.fetchIndex(segment, type).readAllBytes()));
                }
            }
            Path log = Files.write(Path.of(args[2], "log"), from.fetchLogSegment(segment, 0).readAllBytes());
            to.copyLogSegmentData(segment, new LogSegmentData(log, indexes.get(IndexType.OFFSET), indexes.get(IndexType.TIMESTAMP),
                Optional.ofNullable(indexes.get(IndexType.TRANSACTION)), indexes.get(IndexType.PRODUCER_SNAPSHOT),
                ByteBuffer.wrap(Files.readAllBytes(indexes.get(IndexType.LEADER_EPOCH)))));
        }
        System.exit(0);
    }

    static RemoteStorageManager manager(String root, String[] args) {
        Map<String, String> config = new HashMap<>(Map.of(
            "storage.backend.class", "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage", "storage.root", root));
        for (int i = 3; i < args.length; i++) {
            config.put(args[i].split("=", 2)[0], args[i].split("=", 2)[1]);
        }
        RemoteStorageManager manager = new RemoteStorageManager();
        manager.configure(config);
        return manager;
    }

    static RemoteLogSegmentMetadata describe(JsonNode manifest) {
        JsonNode segment = manifest.get("remoteLogSegmentMetadata");
        TopicIdPartition partition = new TopicIdPartition(Uuid.fromString(segment.findValue("topicId").asText()),
            segment.findValue("partition").asInt(), segment.findValue("topic").asText());
        Map<Integer, Long> epochs = new HashMap<>();
        segment.get("segmentLeaderEpochs").fields().forEachRemaining(it -> epochs.put(Integer.valueOf(it.getKey()), it.getValue().asLong()));
        return new RemoteLogSegmentMetadata(new RemoteLogSegmentId(partition, Uuid.fromString(segment.findValue("id").asText())),
            segment.get("startOffset").asLong(), segment.get("endOffset").asLong(), segment.get("maxTimestampMs").asLong(), 1,
            segment.get("eventTimestampMs").asLong(), manifest.findValue("originalFileSize").asInt(), epochs,
            segment.get("txnIdxEmpty").asBoolean());
    }
}
