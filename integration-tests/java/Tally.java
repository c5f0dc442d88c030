import com.fasterxml.jackson.annotation.JsonProperty;

/** Counts records and bytes, with a checksum on which two readers of the same log agree. */
final class Tally {
    @JsonProperty
    long records;

    @JsonProperty("key_bytes")
    long keyBytes;

    @JsonProperty("value_bytes")
    long valueBytes;

    private long offsets;

    /** Counts one record. The length of a null key or value is 0. */
    void add(long offset, int keyLength, int valueLength) {
        records++;
        keyBytes += keyLength;
        valueBytes += valueLength;
        offsets += offset;
    }

    void addAll(Tally other) {
        records += other.records;
        keyBytes += other.keyBytes;
        valueBytes += other.valueBytes;
        offsets += other.offsets;
    }

    /** The 64-bit sum, wrapping, of all offsets + 31 x all key lengths + 1,000,003 x all value lengths. */
    @JsonProperty
    String checksum() {
        return Long.toUnsignedString(offsets + 31 * keyBytes + 1_000_003 * valueBytes);
    }

    static int length(byte[] bytes) {
        return bytes == null ? 0 : bytes.length;
    }
}
