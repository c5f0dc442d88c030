import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;

/**
 * Java consumers of one partition, which a test drives call by call. They live as long as the
 * helper.
 */
final class Polling {
    private record Opened(KafkaConsumer<byte[], byte[]> consumer, TopicPartition partition) { }

    private final Clients clients;
    private final List<Opened> opened = new ArrayList<>();

    Polling(Clients clients) {
        this.clients = clients;
    }

    /** Assigns the partition to a new consumer, and returns the number that names the consumer. */
    synchronized Object open(JsonNode arguments, Deadline deadline) {
        Properties properties = new Properties();
        Clients.putAll(properties, arguments.get("properties"));
        String topic = arguments.get("topic").asText();
        TopicPartition partition = new TopicPartition(topic, arguments.get("partition").asInt());
        KafkaConsumer<byte[], byte[]> consumer = clients.consumer(properties);
        consumer.assign(List.of(partition));
        opened.add(new Opened(consumer, partition));
        return opened.size() - 1;
    }

    /** The offset and the value of each record of one poll. */
    Object poll(JsonNode arguments, Deadline deadline) {
        Duration timeout = Duration.ofMillis(arguments.get("timeout_ms").asLong());
        List<Object> records = new ArrayList<>();
        for (var record : find(arguments).consumer().poll(timeout)) {
            String value = new String(record.value(), StandardCharsets.UTF_8);
            records.add(List.of(record.offset(), value));
        }
        return records;
    }

    Object seek(JsonNode arguments, Deadline deadline) {
        Opened found = find(arguments);
        found.consumer().seek(found.partition(), arguments.get("offset").asLong());
        return null;
    }

    Object endOffset(JsonNode arguments, Deadline deadline) {
        Opened found = find(arguments);
        return found.consumer().endOffsets(List.of(found.partition())).get(found.partition());
    }

    private synchronized Opened find(JsonNode arguments) {
        return opened.get(arguments.get("consumer").asInt());
    }
}
