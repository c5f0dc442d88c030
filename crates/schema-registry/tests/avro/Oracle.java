import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedInputStream;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.util.Utf8;

/**
 * Reads a JSON array of cases, each with a writer's schema, a reader's and data. Prints a line for each: the datum
 * without and with the reader's schema, in the form of `datum.rs`, or null where Java fails.
 */
public class Oracle {
    public static void main(String[] arguments) throws IOException {
        var json = new ObjectMapper();
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (JsonNode test : json.readTree(System.in)) {
            Schema writer = parse(test.get("writer")), reader = parse(test.get("reader"));
            byte[] data = json.treeToValue(test.get("data"), byte[].class);
            out.println(json.writeValueAsString(Arrays.asList(read(writer, writer, data), read(writer, reader, data))));
        }
        out.flush();
    }

    /** Confluent's deserializer does not validate a registered schema. */
    static Schema parse(JsonNode schema) {
        return new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(schema.toString());
    }

    static Object read(Schema writer, Schema reader, byte[] data) {
        try {
            // If it knows the data's length, Avro 1.12.2 checks a collection against the sizes of the reader's
            // types, and so rejects short ints that are promoted to doubles. This stream hides the length.
            var stream = new BufferedInputStream(new ByteArrayInputStream(data));
            var decoder = DecoderFactory.get().directBinaryDecoder(stream, null);
            var datums = new GenericDatumReader<Object>(writer, reader);
            return datum(reader, datums.read(null, decoder));
        } catch (IOException | AvroRuntimeException error) {
            return null;
        }
    }

    static Object datum(Schema schema, Object value) throws IOException {
        var parts = new ArrayList<Object>();
        switch (schema.getType()) {
            case FLOAT:
                return Map.of("float", Integer.toUnsignedLong(Float.floatToIntBits((Float) value)));
            case DOUBLE:
                return Map.of("double", new BigInteger(Long.toUnsignedString(Double.doubleToLongBits((Double) value))));
            case STRING:
                // `toString` would replace invalid UTF-8, which the decoder under test rejects.
                var text = ByteBuffer.wrap(((Utf8) value).getBytes(), 0, ((Utf8) value).getByteLength());
                return plain(StandardCharsets.UTF_8.newDecoder().decode(text).toString());
            case ENUM:
                return plain(value.toString());
            case FIXED:
                return bytes(schema, ((GenericFixed) value).bytes());
            case BYTES:
                var bytes = new byte[((ByteBuffer) value).remaining()];
                ((ByteBuffer) value).duplicate().get(bytes);
                return bytes(schema, bytes);
            case ARRAY:
                for (Object item : (Collection<?>) value) parts.add(datum(schema.getElementType(), item));
                return Map.of("array", parts);
            case MAP:
                for (var entry : new TreeMap<Object, Object>((Map<?, ?>) value).entrySet())
                    parts.add(List.of(entry.getKey().toString(), datum(schema.getValueType(), entry.getValue())));
                // Java orders strings by UTF-16 unit, and Rust by code point.
                parts.sort(Comparator.comparing(
                    part -> ((String) ((List<?>) part).get(0)).codePoints().toArray(), Arrays::compare));
                return Map.of("object", parts);
            case RECORD:
                for (var field : schema.getFields())
                    parts.add(List.of(field.name(), datum(field.schema(), ((GenericRecord) value).get(field.pos()))));
                return Map.of("object", parts);
            case UNION:
                Schema branch = schema.getTypes().get(GenericData.get().resolveUnion(schema, value));
                boolean isChoice = schema.getTypes().size() - (schema.isNullable() ? 1 : 0) > 1;
                Object inner = datum(branch, value);
                return isChoice && value != null ? Map.of("object", List.of(List.of(branch.getFullName(), inner))) : inner;
            default:
                return plain(value);
        }
    }

    static Object bytes(Schema schema, byte[] bytes) {
        if (schema.getLogicalType() instanceof LogicalTypes.Decimal decimal)
            return plain(new BigDecimal(new BigInteger(bytes), decimal.getScale()).toPlainString());
        if ("uuid".equals(schema.getProp("logicalType"))) {
            var buffer = ByteBuffer.wrap(bytes);
            return plain(new UUID(buffer.getLong(), buffer.getLong()).toString());
        }
        var unsigned = new ArrayList<Integer>();
        for (byte each : bytes) unsigned.add(each & 0xff);
        return Map.of("bytes", unsigned);
    }

    static Object plain(Object value) {
        return Collections.singletonMap("plain", value);
    }
}
