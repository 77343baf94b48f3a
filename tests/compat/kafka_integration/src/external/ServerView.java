package external;

import static java.util.concurrent.CompletableFuture.completedFuture;

import kafka.cluster.Partition;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.*;

import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.controller.*;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.raft.*;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.mockito.*;

import scala.Option;

import java.io.File;
import java.net.Socket;
import java.util.*;
import java.util.stream.*;

/**
 * What the tests look at inside a server, mostly to wait for it: answered from the node's metadata
 * log, files and metrics.
 */
@SuppressWarnings({"unchecked", "rawtypes"})
public class ServerView extends Release {
    interface Body {
        Object call(String method, Object[] args) throws Exception;
    }

    static final Object NONE = new Object();
    protected final Node node;
    private final SocketServer sockets;

    static <T> T fake(Class<T> type, Body body) {
        return Mockito.mock(
                type,
                Mockito.withSettings()
                        .mockMaker(MockMakers.SUBCLASS)
                        .stubOnly()
                        .defaultAnswer(
                                call -> {
                                    String name = call.getMethod().getName();
                                    if (name.equals("toString")) return type.getSimpleName();
                                    if (name.contains("$default$")) return call.callRealMethod();
                                    Object answer = body.call(name, call.getArguments());
                                    if (answer == NONE)
                                        throw new NeedsInternals(type.getSimpleName() + "." + name);
                                    return answer;
                                }));
    }

    protected ServerView(SharedServer shared) {
        node = Node.ALL.computeIfAbsent(shared, Node::new);
        sockets =
                fake(
                        SocketServer.class,
                        (m, a) ->
                                m.equals("boundPort")
                                        ? boundPort((ListenerName) a[0])
                                        : m.equals("config") ? config() : NONE);
        shared.loader_$eq(
                fake(
                        org.apache.kafka.image.loader.MetadataLoader.class,
                        (m, a) ->
                                m.equals("lastAppliedOffset")
                                        ? node.running() ? node.applied() : Long.MAX_VALUE
                                        : NONE));
        RaftLog log =
                fake(
                        RaftLog.class,
                        (m, a) ->
                                m.equals("endOffset")
                                        ? new LogOffsetMetadata(
                                                node.metric(
                                                        "kafka_server_raft_metrics_log_end_offset"))
                                        : NONE);
        shared.raftManager_$eq(
                fake(
                        KafkaRaftManager.class,
                        (m, a) ->
                                m.equals("raftLog")
                                        ? log
                                        : m.equals("client") ? raftClient() : NONE));
    }

    private Object raftClient() {
        return Mockito.mock(
                KafkaRaftClient.class,
                Mockito.withSettings()
                        .stubOnly()
                        .defaultAnswer(
                                call -> { // a final class
                                    if (!call.getMethod().getName().equals("leaderAndEpoch"))
                                        throw new NeedsInternals(
                                                "KafkaRaftClient." + call.getMethod().getName());
                                    int leader =
                                            (int)
                                                    node.metric(
                                                            "kafka_server_raft_metrics_current_leader");
                                    return new LeaderAndEpoch(
                                            leader < 0
                                                    ? OptionalInt.empty()
                                                    : OptionalInt.of(leader),
                                            (int)
                                                    node.metric(
                                                            "kafka_server_raft_metrics_current_epoch"));
                                }));
    }

    public SharedServer sharedServer() {
        return node.shared;
    }

    public KafkaConfig config() {
        return Runner.name.contains("DynamicBrokerReconfiguration")
                ? node.liveConfig()
                : node.config;
    }

    public String clusterId() {
        return node.shared.clusterId();
    }

    public KafkaRaftManager raftManager() {
        return node.shared.raftManager();
    }

    public SocketServer socketServer() {
        return sockets;
    }

    public int boundPort(ListenerName name) {
        return node.port(name.value());
    }

    public void awaitShutdown() {}

    public org.apache.kafka.common.metrics.Metrics metrics() {
        return NodeMetrics.of(node);
    }

    public KRaftMetadataCache metadataCache() {
        var cache =
                new KRaftMetadataCache(
                        node.id, () -> org.apache.kafka.server.common.KRaftVersion.KRAFT_VERSION_0);
        cache.setImage(node.image());
        return cache;
    }

    public KafkaApis dataPlaneRequestProcessor() {
        return fake(
                KafkaApis.class,
                (m, a) ->
                        switch (m) {
                            case "metadataCache" -> metadataCache();
                            case "authorizerPlugin" -> authorizerPlugin();
                            case "quotas" ->
                                    Runner.name.contains("QuotaTest")
                                            ? Quotas.managers(node)
                                            : NONE;
                            case "brokerId" -> node.id;
                            case "clusterId" -> clusterId();
                            case "isConsumerGroupProtocolEnabled" ->
                                    config().getList("group.coordinator.rebalance.protocols")
                                                    .contains("consumer")
                                            && node.image()
                                                            .features()
                                                            .finalizedVersions()
                                                            .getOrDefault(
                                                                    "group.version", (short) 0)
                                                    > 0;
                            default -> NONE;
                        });
    }

    public org.apache.kafka.server.BrokerLifecycleManager lifecycleManager() {
        return fake(
                org.apache.kafka.server.BrokerLifecycleManager.class,
                (m, a) ->
                        switch (m) {
                            case "initialUnfenceFuture" -> completedFuture(null);
                            case "brokerEpoch" -> node.image().cluster().broker(node.id).epoch();
                            default -> NONE;
                        });
    }

    public GroupCoordinator groupCoordinator() {
        Properties topic = new Properties();
        topic.putAll(
                Map.of(
                        "cleanup.policy",
                        "compact",
                        "compression.type",
                        "producer",
                        "segment.bytes",
                        "" + config().getInt("offsets.topic.segment.bytes")));
        return fake(
                GroupCoordinator.class,
                (m, a) -> m.equals("groupMetadataTopicConfigs") ? topic : NONE);
    }

    public Controller controller() {
        return fake(
                Controller.class,
                (m, a) ->
                        switch (m) {
                            case "isActive" -> node.metric(Node.ACTIVE) == 1;
                            case "waitForReadyBrokers" -> {
                                while (node.image().cluster().brokers().values().stream()
                                                .filter(b -> !b.fenced())
                                                .count()
                                        < (Integer) a[0]) Thread.sleep(20);
                                yield completedFuture(null);
                            }
                            case "findAllTopicIds", "findTopicIds" ->
                                    completedFuture(
                                            node.image().topics().topicsByName().values().stream()
                                                    .collect(
                                                            Collectors.toMap(
                                                                    t -> t.name(),
                                                                    t ->
                                                                            m.equals("findTopicIds")
                                                                                    ? (Object)
                                                                                            ResultOrError
                                                                                                    .of(
                                                                                                            t
                                                                                                                    .id())
                                                                                    : t.id())));
                            default -> NONE;
                        });
    }

    private void sendToController(AbstractRequest request) throws Exception {
        Node active = Node.ALL.values().stream().filter(n -> n.controller).findFirst().get();
        try (Socket s = new Socket("localhost", active.controllerPort())) {
            var errors = LoginProxy.send(s, request).errorCounts().keySet();
            if (!Set.of(Errors.NONE).containsAll(errors))
                throw new NeedsInternals("sets ACLs inside the controller: " + errors);
        }
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        if (config().originals().getOrDefault("authorizer.class.name", "").equals(""))
            return Option.empty();
        return Option.apply(
                Plugin.wrapInstance(
                        fake(
                                Authorizer.class,
                                (m, a) ->
                                        switch (m) {
                                            case "acls" ->
                                                    node.image().acls().acls().values().stream()
                                                            .map(acl -> acl.toBinding())
                                                            .filter(
                                                                    ((AclBindingFilter) a[0])
                                                                            ::matches)
                                                            .toList();
                                            case "createAcls" -> {
                                                var acls =
                                                        ((List<AclBinding>) a[1])
                                                                .stream()
                                                                        .map(
                                                                                CreateAclsRequest
                                                                                        ::aclCreation)
                                                                        .toList();
                                                sendToController(
                                                        new CreateAclsRequest.Builder(
                                                                        new CreateAclsRequestData()
                                                                                .setCreations(acls))
                                                                .build());
                                                yield Collections.nCopies(
                                                        acls.size(),
                                                        completedFuture(AclCreateResult.SUCCESS));
                                            }
                                            case "deleteAcls" -> {
                                                var filters = (List<AclBindingFilter>) a[1];
                                                var results =
                                                        filters.stream()
                                                                .map(
                                                                        f ->
                                                                                completedFuture(
                                                                                        new AclDeleteResult(
                                                                                                node
                                                                                                        .image()
                                                                                                        .acls()
                                                                                                        .acls()
                                                                                                        .values()
                                                                                                        .stream()
                                                                                                        .map(
                                                                                                                acl ->
                                                                                                                        acl
                                                                                                                                .toBinding())
                                                                                                        .filter(
                                                                                                                f
                                                                                                                        ::matches)
                                                                                                        .map(
                                                                                                                b ->
                                                                                                                        new AclDeleteResult
                                                                                                                                .AclBindingDeleteResult(
                                                                                                                                b))
                                                                                                        .toList())))
                                                                .toList();
                                                sendToController(
                                                        new DeleteAclsRequest.Builder(
                                                                        new DeleteAclsRequestData()
                                                                                .setFilters(
                                                                                        filters
                                                                                                .stream()
                                                                                                .map(
                                                                                                        DeleteAclsRequest
                                                                                                                ::deleteAclsFilter)
                                                                                                .toList()))
                                                                .build());
                                                yield results;
                                            }
                                            default -> NONE;
                                        }),
                        null,
                        "authorizer.class.name"));
    }

    public DelegationTokenCache tokenCache() {
        var cache = new DelegationTokenCache(List.of("SCRAM-SHA-256", "SCRAM-SHA-512"));
        node.image()
                .delegationTokens()
                .tokens()
                .forEach((id, token) -> cache.addToken(id, token.tokenInformation()));
        return cache;
    }

    public CredentialProvider credentialProvider() throws InterruptedException {
        Thread.sleep(300); // callers keep the object while they wait for a user
        var provider =
                new CredentialProvider(List.of("SCRAM-SHA-256", "SCRAM-SHA-512"), tokenCache());
        node.image()
                .scram()
                .mechanisms()
                .forEach(
                        (kind, users) ->
                                users.forEach(
                                        (user, data) ->
                                                provider.updateCredential(
                                                        kind, user, data.toCredential())));
        return provider;
    }

    private static LongStream baseOffsets(File directory) {
        return Stream.of(directory.list())
                .filter(name -> name.endsWith(".log"))
                .mapToLong(name -> Long.parseLong(name.replace(".log", "")));
    }

    /** As this broker describes it. */
    private Object logConfig(String topic) throws Exception {
        if (!config().interBrokerSecurityProtocol().name.equals("PLAINTEXT")) return NONE;
        var resource =
                new DescribeConfigsRequestData.DescribeConfigsResource()
                        .setResourceType(ConfigResource.Type.TOPIC.id())
                        .setResourceName(topic)
                        .setConfigurationKeys(null);
        var request =
                new DescribeConfigsRequest.Builder(
                        new DescribeConfigsRequestData().setResources(List.of(resource)));
        try (Socket s = new Socket("localhost", boundPort(config().interBrokerListenerName()))) {
            var response = (DescribeConfigsResponse) LoginProxy.send(s, request.build());
            var values = new HashMap<String, String>();
            for (var entry : response.data().results().get(0).configs())
                if (entry.value() != null) values.put(entry.name(), entry.value());
            return new LogConfig(values);
        }
    }

    private Option<UnifiedLog> log(TopicPartition tp) {
        String[] labels = {"topic=\"" + tp.topic() + "\"", "partition=\"" + tp.partition() + "\""};
        return Option.apply(
                config().logDirs().stream()
                        .map(d -> new File(d, tp.toString()).getAbsoluteFile())
                        .filter(dir -> dir.isDirectory() || dir.getParentFile().isFile())
                        .findFirst()
                        .map(
                                dir ->
                                        fake(
                                                UnifiedLog.class,
                                                (m, a) ->
                                                        switch (m) {
                                                            case "dir" -> dir;
                                                            case "parentDir" -> dir.getParent();
                                                            case "logEndOffset" ->
                                                                    node.metric(
                                                                            "kafka_log_log_logendoffset",
                                                                            labels);
                                                            case "logStartOffset" ->
                                                                    node.metric(
                                                                            "kafka_log_log_logstartoffset",
                                                                            labels);
                                                            case "localLogStartOffset" ->
                                                                    baseOffsets(dir)
                                                                            .min()
                                                                            .orElse(0);
                                                            case "config" -> logConfig(tp.topic());
                                                            case "size" ->
                                                                    node.metric(
                                                                            "kafka_log_log_size",
                                                                            labels);
                                                            case "numberOfSegments" ->
                                                                    (int) baseOffsets(dir).count();
                                                            default -> NONE;
                                                        }))
                        .orElse(null));
    }

    @Override
    <T> T logManager(Class<T> type) {
        return fake(
                type,
                (m, a) ->
                        switch (m) {
                            case "getLog" ->
                                    a.length > 1 && (Boolean) a[1]
                                            ? NONE
                                            : optionalLog(log((TopicPartition) a[0]));
                            case "liveLogDirs" ->
                                    sequence(
                                            config().logDirs().stream()
                                                    .map(d -> new File(d).getAbsoluteFile())
                                                    .toList());
                            default -> NONE;
                        });
    }

    private Option<Partition> partition(TopicPartition tp) {
        var topic = node.image().topics().getTopic(tp.topic());
        PartitionRegistration p = topic == null ? null : topic.partitions().get(tp.partition());
        if (p == null || !node.running() || IntStream.of(p.replicas).noneMatch(r -> r == node.id))
            return Option.empty();
        return Option.apply(
                fake(
                        Partition.class,
                        (m, a) ->
                                switch (m) {
                                    case "leaderLogIfLocal" ->
                                            p.leader == node.id ? log(tp) : Option.empty();
                                    case "leaderIdIfLocal" ->
                                            p.leader == node.id
                                                    ? Option.apply(node.id)
                                                    : Option.empty();
                                    case "isLeader" -> p.leader == node.id;
                                    case "getLeaderEpoch" -> p.leaderEpoch;
                                    case "leaderReplicaIdOpt" -> Option.apply(p.leader);
                                    default -> NONE;
                                }));
    }

    public ReplicaManager replicaManager() {
        return fake(
                ReplicaManager.class,
                (m, a) ->
                        switch (m) {
                            case "onlinePartition" -> partition((TopicPartition) a[0]);
                            case "localLog", "getLog" -> log((TopicPartition) a[0]);
                            case "localLogOrException" -> log((TopicPartition) a[0]).get();
                            case "logManager" -> logManager();
                            case "metadataCache" -> metadataCache();
                            case "localBrokerId" -> node.id;
                            default -> NONE;
                        });
    }
}
