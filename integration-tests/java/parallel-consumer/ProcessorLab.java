import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** parallel-consumer's side of labs/processor. */
public final class ProcessorLab {
    public static void main(String[] arguments) {
        String servers = System.getProperty("servers"), id = UUID.randomUUID().toString();
        Map<String, Object> properties =
            Map.of("bootstrap.servers", servers, "group.id", id, "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        var options = ParallelConsumerOptions.<String, byte[]>builder()
            .consumer(new KafkaConsumer<>(properties, new StringDeserializer(), new ByteArrayDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(Integer.getInteger("concurrency"))
            .messageBufferSize(Integer.getInteger("buffer"));
        var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build());
        processor.subscribe(List.of(System.getProperty("topic")));
        processor.poll(context -> Timed.handle());
        Timed.measure();
        // A shutdown hook would wait for the backlog.
        Runtime.getRuntime().halt(processor.isClosedOrFailed() ? 1 : 0);
    }
}
