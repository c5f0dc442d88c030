import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.SerializationException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Deserializer;

/** Java's side of labs/processor/avro.rs: a poll loop. The system properties are the schema and the fields of timed.rs's Task. */
public final class AvroLab {
    private static long handled;

    /** Does the least that Confluent's deserializer must do, with Avro's fast reader and a reused decoder. */
    private static final class Orders implements Deserializer<GenericRecord> {
        private final Schema schema = new Schema.Parser().parse(System.getProperty("schema"));
        private final Map<Integer, GenericDatumReader<GenericRecord>> readers =
            Map.of(1, new GenericDatumReader<>(schema, schema, new GenericData().setFastReaderEnabled(true)));
        private BinaryDecoder decoder;

        @Override
        public GenericRecord deserialize(String topic, byte[] data) {
            if (data[0] != 0) {
                throw new SerializationException("unknown magic byte");
            }
            decoder = DecoderFactory.get().binaryDecoder(data, 5, data.length - 5, decoder);
            try {
                return readers.get(ByteBuffer.wrap(data).getInt(1)).read(null, decoder);
            } catch (IOException error) {
                throw new SerializationException(error);
            }
        }
    }

    public static void main(String[] arguments) {
        Map<String, Object> properties = Map.of("bootstrap.servers", System.getProperty("servers"),
            "group.id", UUID.randomUUID().toString(), "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new Orders())) {
            consumer.subscribe(List.of(System.getProperty("topic")));
            Timed.measure(() -> handled, () -> consumer.poll(Duration.ofMillis(100)).forEach(record -> handle(record.value())));
        }
    }

    private static void handle(GenericRecord order) {
        long cents = 0;
        for (Object item : (List<?>) order.get("lines")) {
            var line = (GenericRecord) item;
            cents += (Integer) line.get("quantity") * (Long) line.get("price_cents");
        }
        if (cents != (Long) order.get("total_cents")) {
            throw new IllegalStateException("a wrong total");
        }
        handled++;
    }
}
