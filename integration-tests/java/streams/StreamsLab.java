import java.util.Map;
import java.util.UUID;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;

/** Kafka Streams' side of labs/processor/pipeline.rs: it copies each record exactly once. */
public final class StreamsLab {
    public static void main(String[] arguments) throws InterruptedException {
        var builder = new StreamsBuilder();
        builder.stream(System.getProperty("topic"), Consumed.with(Serdes.ByteArray(), Serdes.ByteArray()))
            .peek((key, value) -> Timed.handle())
            .to(System.getProperty("output"), Produced.with(Serdes.ByteArray(), Serdes.ByteArray()));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "bootstrap.servers", System.getProperty("servers"),
            "application.id", UUID.randomUUID().toString(),
            "processing.guarantee", "exactly_once_v2",
            "commit.interval.ms", Timed.COMMIT_INTERVAL.toMillis(),
            "producer.batch.size", Timed.BATCH_SIZE)));
        streams.start();
        Timed.measure();
        Runtime.getRuntime().halt(streams.state() == KafkaStreams.State.RUNNING ? 0 : 1);
    }
}
