import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Properties;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java side of the liveness lab. Times are nanoseconds since the Unix epoch.
 *
 * <ul>
 *   <li>{@code LivenessLab write BOOTSTRAP_SERVERS TOPIC PARTITIONS RECORDS PERIOD_MS}: produces one
 *       record per period, round-robin, each after the previous one is acknowledged. For each record
 *       it prints {@code record PARTITION OFFSET ACKNOWLEDGED} and {@code round-trip NANOSECONDS}.
 *   <li>{@code LivenessLab read BOOTSTRAP_SERVERS TOPIC PARTITIONS GROUP_PROTOCOL}: polls until it is
 *       killed. For each record it prints {@code record PARTITION OFFSET DELIVERED}. Each second it
 *       prints {@code requests NUMBER}, the fetch requests so far.
 * </ul>
 */
public final class LivenessLab {
    private LivenessLab() {}

    public static void main(String[] arguments) throws Exception {
        List<String> rest = List.of(arguments).subList(1, arguments.length);
        switch (arguments[0]) {
            case "write" -> write(rest);
            case "read" -> read(rest);
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }

    private static long now() {
        Instant now = Instant.now();
        return now.getEpochSecond() * 1_000_000_000 + now.getNano();
    }

    private static void write(List<String> arguments) throws Exception {
        String topic = arguments.get(1);
        int partitions = Integer.parseInt(arguments.get(2));
        int records = Integer.parseInt(arguments.get(3));
        long period = Long.parseLong(arguments.get(4)) * 1_000_000;
        Properties properties = new Properties();
        properties.put("bootstrap.servers", arguments.get(0));
        properties.put("acks", "1");
        StringBuilder lines = new StringBuilder();
        try (KafkaProducer<byte[], byte[]> producer =
                new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer())) {
            // This loads the metadata before the measurement starts.
            producer.partitionsFor(topic);
            long next = System.nanoTime();
            for (int turn = 0; turn < records; turn++, next += period) {
                Thread.sleep(Math.max(0, (next - System.nanoTime()) / 1_000_000));
                int partition = turn % partitions;
                long sent = now();
                RecordMetadata stored = producer.send(new ProducerRecord<>(topic, partition, null, new byte[100])).get();
                long acknowledged = now();
                lines.append("record ").append(partition).append(' ').append(stored.offset());
                lines.append(' ').append(acknowledged).append('\n');
                lines.append("round-trip ").append(acknowledged - sent).append('\n');
            }
        }
        System.out.print(lines);
        System.out.flush();
    }

    private static void read(List<String> arguments) {
        String topic = arguments.get(1);
        int count = Integer.parseInt(arguments.get(2));
        Properties properties = new Properties();
        properties.put("bootstrap.servers", arguments.get(0));
        properties.put("group.protocol", arguments.get(3));
        properties.put("auto.offset.reset", "earliest");
        properties.put("enable.metrics.push", "false");
        List<TopicPartition> all = IntStream.range(0, count).mapToObj(index -> new TopicPartition(topic, index)).toList();
        long lastReport = 0;
        try (KafkaConsumer<byte[], byte[]> consumer =
                new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(all);
            while (true) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(500));
                long given = now();
                StringBuilder lines = new StringBuilder();
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    lines.append("record ").append(record.partition()).append(' ').append(record.offset()).append(' ').append(given);
                    lines.append('\n');
                }
                if (System.nanoTime() - lastReport > 1_000_000_000) {
                    lastReport = System.nanoTime();
                    lines.append("requests ").append(requests(consumer)).append('\n');
                }
                System.out.print(lines);
                System.out.flush();
            }
        }
    }

    private static long requests(KafkaConsumer<byte[], byte[]> consumer) {
        for (Metric metric : consumer.metrics().values()) {
            boolean ofClient = metric.metricName().tags().size() == 1;
            if (metric.metricName().name().equals("fetch-total") && ofClient) {
                return (long) (double) (Double) metric.metricValue();
            }
        }
        return 0;
    }
}
