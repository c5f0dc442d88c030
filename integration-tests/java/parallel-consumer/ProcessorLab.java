import com.sun.management.OperatingSystemMXBean;
import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** parallel-consumer's side of labs/processor-lab/timed.rs. The system properties are the fields of its Task. */
public final class ProcessorLab {
    private static final AtomicLong handled = new AtomicLong();
    private static final AtomicLong handlerNanos = new AtomicLong();
    private static final AtomicLong oversleptNanos = new AtomicLong();
    private static final long MS = 1_000_000;
    private static final OperatingSystemMXBean system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> properties = Map.of("bootstrap.servers", System.getProperty("servers"),
            "group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        var processor = ParallelStreamProcessor.createEosStreamProcessor(ParallelConsumerOptions.<String, byte[]>builder()
            .consumer(new KafkaConsumer<>(properties, new StringDeserializer(), new ByteArrayDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(Integer.getInteger("concurrency"))
            .messageBufferSize(Integer.getInteger("buffer"))
            .build());
        long millis = Long.getLong("handler_ms");
        processor.subscribe(List.of(System.getProperty("topic")));
        processor.poll(context -> handle(millis));
        sampleAt(1, Duration.ofMinutes(1).toMillis());
        String start = sampleAt(Long.getLong("start_record"), Long.getLong("warmup_ms"));
        String end = sampleAt(Long.getLong("end_record"), Long.getLong("window_ms"));
        System.out.println("[" + start + "," + end + "]");
        System.exit(processor.isClosedOrFailed() ? 1 : 0);
    }

    private static void handle(long millis) {
        if (millis > 0) {
            long start = System.nanoTime();
            long requested = millis * MS - deduction(oversleptNanos.getAndUpdate(nanos -> nanos - deduction(nanos)));
            try {
                Thread.sleep(requested / MS);
            } catch (InterruptedException interrupted) {
                throw new IllegalStateException(interrupted);
            }
            long elapsed = System.nanoTime() - start;
            oversleptNanos.updateAndGet(nanos -> Math.min(nanos + elapsed - requested, 32 * MS));
            handlerNanos.addAndGet(elapsed);
        }
        handled.incrementAndGet();
    }

    private static long deduction(long overslept) {
        return Math.min(overslept / MS, 2) * MS;
    }

    private static String sampleAt(long records, long limitMillis) throws InterruptedException {
        long start = System.nanoTime();
        while (handled.get() < records && System.nanoTime() - start < limitMillis * MS) {
            Thread.sleep(5);
        }
        return "{\"records\":%s,\"handler\":%s,\"wall\":%s,\"cpu\":%s}"
            .formatted(handled.get(), handlerNanos.get() / 1e9, System.nanoTime() / 1e9, system.getProcessCpuTime() / 1e9);
    }
}
