import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes a record per millisecond to a pipeline's input, and prints for each the milliseconds until a read_committed consumer has
 * received its copy. The arguments are the servers, the input topic, the output topic and the number of records.
 */
public final class Visibility {
    private static final long MS = 1_000_000;

    public static void main(String[] arguments) {
        String servers = arguments[0], input = arguments[1], output = arguments[2];
        var latencies = new double[Integer.parseInt(arguments[3])];
        var consumer = new KafkaConsumer<>(
            Map.<String, Object>of("bootstrap.servers", servers, "isolation.level", "read_committed", "auto.offset.reset", "earliest"),
            new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(List.of(new TopicPartition(output, 0)));
        var writer = new Thread(() -> write(servers, input, latencies.length));
        writer.setDaemon(true);
        writer.start();
        long deadline = System.nanoTime() + (latencies.length + 60_000) * MS;
        for (int received = 0; received < latencies.length; ) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("only " + received + " outputs became visible");
            }
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                var value = ByteBuffer.wrap(record.value());
                int index = value.getInt();
                if (latencies[index] > 0) {
                    throw new IllegalStateException("output " + index + " was written twice");
                }
                latencies[index] = (System.nanoTime() - value.getLong()) / (double) MS;
                received++;
            }
        }
        System.out.println(Arrays.toString(latencies));
    }

    private static void write(String servers, String topic, int records) {
        Map<String, Object> properties = Map.of("bootstrap.servers", servers, "linger.ms", 0);
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new ByteArraySerializer())) {
            long start = System.nanoTime();
            for (int index = 0; index < records; index++) {
                LockSupport.parkNanos(start + index * MS - System.nanoTime());
                byte[] value = ByteBuffer.allocate(100).putInt(index).putLong(System.nanoTime()).array();
                producer.send(new ProducerRecord<>(topic, Integer.toString(index), value));
            }
        }
    }
}
