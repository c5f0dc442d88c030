import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/** Writes rounds of records, continues after each failure if the producer permits that, and reports the results. */
final class Recovering {
    private final Clients clients;

    Recovering(Clients clients) {
        this.clients = clients;
    }

    /** Flushes after each round. Returns each record's offset, or null if it has failed. */
    Object send(JsonNode arguments, Deadline deadline) throws Exception {
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        List<Long> offsets = new ArrayList<>();
        try (KafkaProducer<byte[], byte[]> producer = producer(arguments)) {
            for (JsonNode round : arguments.get("rounds")) {
                for (JsonNode record : round) {
                    try {
                        sent.add(producer.send(record(arguments, record)));
                    } catch (KafkaException fatal) {
                        sent.add(null);
                    }
                }
                producer.flush();
            }
        }
        for (Future<RecordMetadata> one : sent) {
            try {
                offsets.add(one == null ? null : one.get().offset());
            } catch (ExecutionException failed) {
                offsets.add(null);
            }
        }
        return offsets;
    }

    /** Writes each round in a transaction. Returns how each has ended, up to the first fatal error. */
    @SuppressWarnings("removal")
    Object transact(JsonNode arguments, Deadline deadline) {
        String name = arguments.get("topic").asText();
        List<String> endings = new ArrayList<>();
        KafkaProducer<byte[], byte[]> producer = producer(arguments);
        try {
            producer.initTransactions();
            for (JsonNode round : arguments.get("rounds")) {
                TopicPartition input = new TopicPartition(arguments.get("input").asText(), endings.size());
                producer.beginTransaction();
                try {
                    round.forEach(record -> producer.send(record(arguments, record)));
                    // If a send failed while the offsets were pending, the next call would wait for max.block.ms.
                    producer.flush();
                    producer.sendOffsetsToTransaction(Map.of(input, new OffsetAndMetadata(1)), new ConsumerGroupMetadata(name));
                    producer.commitTransaction();
                    endings.add("committed");
                } catch (KafkaException failed) {
                    // This call throws if the error was fatal.
                    producer.abortTransaction();
                    endings.add("aborted");
                }
            }
        } catch (KafkaException fatal) {
            endings.add("fatal");
        } finally {
            producer.close(Duration.ZERO);
        }
        return endings;
    }

    private KafkaProducer<byte[], byte[]> producer(JsonNode arguments) {
        Properties properties = new Properties();
        Clients.putAll(properties, arguments.get("properties"));
        return clients.producer(properties);
    }

    private static ProducerRecord<byte[], byte[]> record(JsonNode arguments, JsonNode record) {
        byte[] value = record.get(1).asText().getBytes(StandardCharsets.UTF_8);
        return new ProducerRecord<>(arguments.get("topic").asText(), record.get(0).asInt(), new byte[0], value);
    }
}
