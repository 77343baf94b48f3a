package kafka.server;

import external.*;

import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

import java.util.concurrent.CompletableFuture;

/** Hides Kafka's class of this name: the controller is another process. */
public class ControllerServer extends ServerView {
    private final CompletableFuture<Integer> port = new CompletableFuture<>();

    public ControllerServer(
            SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        super(shared);
        node.bootstrap = bootstrap;
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return port;
    }

    public void startup() throws Exception {
        port.complete(node.controllerPort());
        node.start();
        node.awaitController();
    }

    public void shutdown() throws Exception {
        node.stop(java.time.Duration.ofMinutes(1));
    }
}
