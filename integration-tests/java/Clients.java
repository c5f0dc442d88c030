import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Creates the Java clients of one cluster. Keys and values are raw bytes. */
final class Clients {
    private final String bootstrapServers;
    private Admin admin;

    Clients(String bootstrapServers) {
        this.bootstrapServers = bootstrapServers;
    }

    /** The admin client that all commands share. It is created on first use, because the helper starts before the brokers. */
    synchronized Admin admin() {
        if (admin == null) {
            admin = Admin.create(properties());
        }
        return admin;
    }

    KafkaProducer<byte[], byte[]> producer(Properties properties) {
        Properties all = properties();
        all.putAll(properties);
        return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
    }

    KafkaConsumer<byte[], byte[]> consumer(Properties properties) {
        Properties all = properties();
        all.putAll(properties);
        return new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    KafkaShareConsumer<byte[], byte[]> shareConsumer(Map<String, String> settings) {
        Properties all = properties();
        all.putAll(settings);
        return new KafkaShareConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Adds the fields of a JSON object, which is how a test passes client properties of its own. */
    static void putAll(Properties properties, JsonNode object) {
        object.properties().forEach(field -> properties.put(field.getKey(), field.getValue().asText()));
    }

    private Properties properties() {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrapServers);
        // The tests restart brokers, and the default backoff would delay a reconnect by up to a second.
        properties.put("reconnect.backoff.max.ms", "100");
        return properties;
    }
}
