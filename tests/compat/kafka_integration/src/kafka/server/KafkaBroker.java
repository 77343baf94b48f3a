package kafka.server;

/**
 * For the compiler only, so that BrokerServer may leave methods out. run.sh deletes the class file.
 */
public interface KafkaBroker {
    org.apache.kafka.metadata.MetadataCache metadataCache();
}
