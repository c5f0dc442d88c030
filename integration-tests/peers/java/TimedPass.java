import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** A timed pass, as contract/src/timed.rs describes it. The process then exits, so it spends no round trips on closing its clients. */
final class TimedPass {
    private static final int SAMPLE_RECORDS = 100;

    private final Map<String, String> arguments;
    private final long most;
    private final double seconds;
    private final long[] counts;
    private final List<List<Number>> samples = new ArrayList<>();
    private final long work;
    private long overslept;
    private long first;
    private double elapsed;
    private long count;
    private long offsets;
    private long keys;
    private long values;

    TimedPass(Map<String, String> arguments) {
        this.arguments = arguments;
        most = Long.parseLong(arguments.get("--records"));
        seconds = Double.parseDouble(arguments.get("--seconds"));
        work = Long.parseLong(arguments.getOrDefault("--work-ns", "0")) * SAMPLE_RECORDS;
        counts = new long[Integer.parseInt(arguments.get("--partitions"))];
    }

    void run(Properties consuming, Properties producing) throws IOException {
        long began = System.nanoTime();
        long cpu = Peer.cpu();
        if (arguments.containsKey("--poll-records")) {
            consuming.put("max.poll.records", arguments.get("--poll-records"));
        }
        switch (arguments.get("--timed")) {
            case "read" -> read(new KafkaConsumer<>(consuming));
            case "write" -> write(producer(producing));
            case "copy" -> {
                consuming.put("group.id", arguments.get("--output"));
                copy(new KafkaConsumer<>(consuming), producer(producing));
            }
            default -> throw new IllegalArgumentException("no task " + arguments.get("--timed") + ": there are read, write and copy");
        }
        String progress = ",\"progress\":{\"counts\":" + Arrays.toString(counts) + ",\"samples\":" + samples + "}";
        Peer.report(began, cpu, count, keys + values, Peer.checksum(offsets, keys, values), 0, progress);
    }

    private KafkaProducer<byte[], byte[]> producer(Properties properties) {
        properties.put("bootstrap.servers", arguments.get("--bootstrap-server"));
        return new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private void read(KafkaConsumer<byte[], byte[]> consumer) {
        consumer.assign(IntStream.range(0, counts.length).mapToObj(i -> new TopicPartition(arguments.get("--topic"), i)).toList());
        while (!isOver()) {
            consumer.poll(Peer.WAIT).forEach(this::addRead);
        }
    }

    private void write(KafkaProducer<byte[], byte[]> producer) throws IOException {
        Peer.Input input = Peer.Input.read(arguments);
        String topic = arguments.get("--output");
        for (int i = 0; !isOver(); i++) {
            var record = input.get(topic, i);
            producer.send(record);
            add(record.key(), record.value());
        }
        producer.flush();
    }

    private void copy(KafkaConsumer<byte[], byte[]> consumer, KafkaProducer<byte[], byte[]> producer) {
        String topic = arguments.get("--output");
        consumer.subscribe(List.of(arguments.get("--topic")));
        while (!isOver()) {
            var records = consumer.poll(Peer.WAIT);
            for (var record : records) {
                producer.send(new ProducerRecord<>(topic, record.key(), record.value()));
                addRead(record);
            }
            if (!records.isEmpty()) {
                producer.flush();
                consumer.commitSync();
            }
        }
    }

    private void addRead(ConsumerRecord<byte[], byte[]> record) {
        counts[record.partition()]++;
        offsets += record.offset();
        add(record.key(), record.value());
    }

    private void add(byte[] key, byte[] value) {
        if (count == 0) {
            first = System.nanoTime();
        }
        if (count % SAMPLE_RECORDS == 0) {
            elapsed = (System.nanoTime() - first) / 1e9;
            samples.add(List.of(elapsed, count));
            if (work > 0) {
                long began = System.nanoTime();
                LockSupport.parkNanos(work - overslept);
                overslept += System.nanoTime() - began - work;
            }
        }
        count++;
        keys += key.length;
        values += value.length;
    }

    private boolean isOver() {
        return elapsed >= seconds || count >= most;
    }
}
