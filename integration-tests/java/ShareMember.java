import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/** {@code ShareMember BOOTSTRAP_SERVERS TOPIC GROUP EVENT_FILE}: accepts every record, with the events of src/bin/member/share.rs. */
final class ShareMember {
    public static void main(String[] arguments) throws Exception {
        // record_limit disables prefetching, which could deliver a record long after its lock was lost.
        var settings = Map.of("group.id", arguments[2], "max.poll.records", "100", "share.acquire.mode", "record_limit");
        try (var events = new PrintStream(new FileOutputStream(arguments[3], true));
                var consumer = new Clients(arguments[0]).shareConsumer(settings)) {
            consumer.setAcknowledgementCommitCallback((partitions, error) -> {
                if (error == null) {
                    partitions.forEach((id, offsets) -> offsets.forEach(offset -> append(events, "confirmed", id.partition() + " " + offset)));
                }
            });
            consumer.subscribe(List.of(arguments[1]));
            for (;;) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    append(events, "delivered", record.partition() + " " + record.offset() + " " + record.deliveryCount().orElseThrow());
                }
                Thread.sleep(100);
                records.forEach(record -> append(events, "accepted", record.partition() + " " + record.offset()));
            }
        }
    }

    private static void append(PrintStream events, String event, String subject) {
        String line = event + " " + ProcessHandle.current().pid() + " " + subject;
        events.writeBytes(String.format("%-63s\n", line).getBytes(StandardCharsets.US_ASCII));
    }
}
