import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.MetadataVersion;

/** Prints what a release of Apache Kafka defines, for release_comparison.py: kind, name and value, separated by tabs. */
public class ReleaseFacts {
    static void print(String kind, Object name, Object value) {
        System.out.println(kind + "\t" + name + "\t" + value);
    }

    static void keys(String kind, Map<String, ConfigDef.ConfigKey> keys) {
        for (var key : keys.values()) {
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : "(required)";
            if (!key.internalConfig) print(kind + " key", key.name, key.type + " " + value);
        }
    }

    public static void main(String[] args) throws Exception {
        for (var api : ApiKeys.values()) if (api.hasValidVersion()) print("API", api.name, api.latestVersion(false));
        for (var error : Errors.values()) print("error", error, error.code());
        for (var feature : Feature.PRODUCTION_FEATURES) print("feature", feature.featureName(), feature.latestProduction());
        print("feature", "metadata.version", MetadataVersion.latestProduction().featureLevel());
        keys("broker", kafka.server.KafkaConfig.configDef().configKeys());
        keys("topic", org.apache.kafka.storage.internals.log.LogConfig.configKeys());
        for (var field : org.apache.kafka.coordinator.group.GroupConfig.class.getDeclaredFields()) {
            if (field.getType() == ConfigDef.class && field.trySetAccessible()) keys("group", ((ConfigDef) field.get(null)).configKeys());
        }
    }
}
