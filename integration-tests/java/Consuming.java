import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;

/** Reads a topic with the Java consumer, from the log start to the end offsets at the time of the command. */
final class Consuming {
    private static final int MOST_RECORDS = 100_000;
    /** The offsets per partition in a page of {@link #texts}. */
    private static final long PAGE = 10_000;

    private final Clients clients;

    Consuming(Clients clients) {
        this.clients = clients;
    }

    /** Tallies the records, in total and per partition. */
    Object consume(JsonNode arguments, Deadline deadline) throws Exception {
        Map<Integer, Tally> partitions = new TreeMap<>();
        readAll(arguments, deadline, partition -> partitions.put(partition, new Tally()),
            record -> partitions.get(record.partition()).add(record.offset(), Tally.length(record.key()), Tally.length(record.value())));
        Tally total = new Tally();
        partitions.values().forEach(total::addAll);
        return Map.of("total", total, "partitions", partitions);
    }

    /** The partition and offset of each record. */
    Object offsets(JsonNode arguments, Deadline deadline) throws Exception {
        List<long[]> offsets = new ArrayList<>();
        readAll(arguments, deadline, partition -> { }, record -> offsets.add(new long[] {record.partition(), record.offset()}));
        return offsets;
    }

    /**
     * The partition, offset, key and value of each record in one page of offsets, and the first offset of the next page, if there is one. Pages keep a
     * large topic from filling the heap.
     */
    Object texts(JsonNode arguments, Deadline deadline) throws Exception {
        List<Object> texts = new ArrayList<>();
        long start = arguments.get("start").asLong();
        long end = read(arguments, deadline, start, start + PAGE, partition -> { }, record -> texts.add(List.of(record.partition(), record.offset(),
            new String(record.key(), StandardCharsets.UTF_8), new String(record.value(), StandardCharsets.UTF_8))));
        return Arrays.asList(texts, end > start + PAGE ? start + PAGE : null);
    }

    /** The records with all their fields. */
    Object records(JsonNode arguments, Deadline deadline) throws Exception {
        List<Object> records = new ArrayList<>();
        readAll(arguments, deadline, partition -> { }, record -> {
            if (records.size() == MOST_RECORDS) {
                throw new IllegalStateException("more than " + MOST_RECORDS + " records: count them instead");
            }
            List<Object> headers = new ArrayList<>();
            record.headers().forEach(header -> {
                List<Object> pair = new ArrayList<>();
                pair.add(header.key());
                pair.add(Bytes.format(header.value()));
                headers.add(pair);
            });
            Map<String, Object> one = new HashMap<>();
            one.put("partition", record.partition());
            one.put("offset", record.offset());
            one.put("timestamp", record.timestamp());
            one.put("timestamp_type", record.timestampType().name);
            one.put("leader_epoch", record.leaderEpoch().orElse(null));
            one.put("key", Bytes.format(record.key()));
            one.put("value", Bytes.format(record.value()));
            one.put("headers", headers);
            records.add(one);
        });
        return records;
    }

    private void readAll(JsonNode arguments, Deadline deadline, Consumer<Integer> eachPartition,
            Consumer<ConsumerRecord<byte[], byte[]>> eachRecord) throws Exception {
        read(arguments, deadline, 0, Long.MAX_VALUE, eachPartition, eachRecord);
    }

    /** Reads the offsets from {@code start} to before {@code limit} in each partition, and returns the greatest end offset of the topic. */
    private long read(JsonNode arguments, Deadline deadline, long start, long limit, Consumer<Integer> eachPartition,
            Consumer<ConsumerRecord<byte[], byte[]>> eachRecord) throws Exception {
        String topic = arguments.get("topic").asText();
        Properties properties = new Properties();
        properties.put("isolation.level", arguments.get("isolation").asText());
        properties.put("enable.auto.commit", "false");
        properties.put("auto.offset.reset", "none"); // The positions are set below, so a reset would mean missed records.
        properties.put("max.poll.records", "10000");
        Clients.putAll(properties, arguments.get("properties"));
        try (KafkaConsumer<byte[], byte[]> consumer = clients.consumer(properties)) {
            List<TopicPartition> partitions = new ArrayList<>();
            consumer.partitionsFor(topic).forEach(info -> partitions.add(new TopicPartition(topic, info.partition())));
            partitions.forEach(partition -> eachPartition.accept(partition.partition()));
            Map<TopicPartition, Long> ends = new HashMap<>(consumer.endOffsets(partitions));
            long greatest = Collections.max(ends.values());
            ends.replaceAll((partition, end) -> Math.min(end, limit));
            consumer.assign(partitions);
            consumer.beginningOffsets(partitions).forEach((partition, first) -> consumer.seek(partition, Math.max(first, start)));
            for (;;) {
                List<TopicPartition> unread = new ArrayList<>();
                StringBuilder state = new StringBuilder();
                for (TopicPartition partition : partitions) {
                    long position = consumer.position(partition);
                    if (position < ends.get(partition)) {
                        unread.add(partition);
                        state.append(partition).append(" at ").append(position).append(" of ").append(ends.get(partition)).append(' ');
                    } else {
                        consumer.pause(List.of(partition));
                    }
                }
                if (unread.isEmpty()) {
                    return greatest;
                }
                deadline.check("reading " + topic + " with the Java consumer", state.toString());
                consumer.poll(Duration.ofMillis(200)).forEach(record -> {
                    if (record.offset() < ends.get(new TopicPartition(record.topic(), record.partition()))) {
                        eachRecord.accept(record);
                    }
                });
            }
        }
    }
}
