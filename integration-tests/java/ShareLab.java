import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Scanner;

/**
 * Java's side of `lab share`. Arguments: servers, topic, max.poll.records. For each line {@code GROUP ACQUIRE_MODE RECORDS} of stdin, it accepts every
 * record and prints the cost as JSON, so that the JVM stays warm while the other clients take their turns.
 */
final class ShareLab {
    private static final Duration LIMIT = Duration.ofSeconds(60);

    public static void main(String[] arguments) throws Exception {
        for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
            var settings = Map.of("group.id", in.next(), "share.acquire.mode", in.next(), "max.poll.records", arguments[2]);
            System.out.println(pass(new Clients(arguments[0]), settings, arguments[1], in.nextLong()));
        }
    }

    private static String pass(Clients clients, Map<String, String> settings, String topic, long records) throws Exception {
        try (var consumer = clients.shareConsumer(settings)) {
            consumer.subscribe(List.of(topic));
            long began = 0;
            long before = 0;
            long checksum = 0;
            long count = 0;
            while (count < records) {
                var polled = consumer.poll(LIMIT);
                if (polled.isEmpty()) {
                    throw new IllegalStateException("received only " + count + " records");
                }
                if (count == 0) {
                    before = cpu();
                    began = System.nanoTime();
                }
                count += polled.count();
                for (var record : polled) {
                    checksum += record.offset() + 31L * record.key().length + 1_000_003L * record.value().length;
                }
            }
            // Each poll has accepted the records of the previous one. The last confirmation is not timed: it can wait behind a prefetch.
            double wall = (System.nanoTime() - began) / 1e9;
            double used = (cpu() - before) / 1e9;
            consumer.commitSync().values().stream().flatMap(Optional::stream).forEach(error -> {
                throw error;
            });
            return String.format(Locale.ROOT, "{\"records\":%d,\"wall_s\":%f,\"cpu_s\":%f,\"max_rss\":%d,\"checksum\":\"%s\"}",
                count, wall, used, MemoryLab.resident("VmHWM:"), Long.toUnsignedString(checksum));
        }
    }

    private static long cpu() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
