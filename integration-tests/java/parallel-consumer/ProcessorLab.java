import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** parallel-consumer's side of labs/processor. With an output topic, it copies each record in its transactional mode. */
public final class ProcessorLab {
    public static void main(String[] arguments) throws InterruptedException {
        String servers = System.getProperty("servers"), output = System.getProperty("output"), id = UUID.randomUUID().toString();
        Map<String, Object> properties =
            Map.of("bootstrap.servers", servers, "group.id", id, "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        var options = ParallelConsumerOptions.<String, byte[]>builder()
            .consumer(new KafkaConsumer<>(properties, new StringDeserializer(), new ByteArrayDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(Integer.getInteger("concurrency"))
            .messageBufferSize(Integer.getInteger("buffer"));
        if (output != null) {
            Map<String, Object> producer = Map.of("bootstrap.servers", servers, "transactional.id", id, "batch.size", Timed.BATCH_SIZE);
            options.producer(new KafkaProducer<>(producer, new StringSerializer(), new ByteArraySerializer()))
                .commitMode(ParallelConsumerOptions.CommitMode.PERIODIC_TRANSACTIONAL_PRODUCER)
                .commitInterval(Timed.COMMIT_INTERVAL);
        }
        var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build());
        processor.subscribe(List.of(System.getProperty("topic")));
        if (output == null) {
            processor.poll(context -> Timed.handle());
        } else {
            processor.pollAndProduce(context -> {
                Timed.handle();
                return new ProducerRecord<>(output, context.key(), context.value());
            });
        }
        Timed.measure();
        // A shutdown hook would wait for the backlog.
        Runtime.getRuntime().halt(processor.isClosedOrFailed() ? 1 : 0);
    }
}
