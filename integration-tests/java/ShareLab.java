import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/**
 * The Java side of the queue lab: {@code ShareLab BOOTSTRAP_SERVERS TOPIC RECORDS GROUP...}. Accepts the records in each group in turn, with the
 * default settings, and prints the records per second after the first quarter.
 */
final class ShareLab {
    public static void main(String[] arguments) {
        long records = Long.parseLong(arguments[2]);
        for (String group : Arrays.copyOfRange(arguments, 3, arguments.length)) {
            try (var consumer = new Clients(arguments[0]).shareConsumer(Map.of("group.id", group))) {
                consumer.subscribe(List.of(arguments[1]));
                long count = 0;
                while (count < records / 4) {
                    count += consumer.poll(Duration.ofSeconds(1)).count();
                }
                long unmeasured = count;
                long start = System.nanoTime();
                while (count < records) {
                    count += consumer.poll(Duration.ofSeconds(1)).count();
                }
                System.out.println((count - unmeasured) * 1e9 / (System.nanoTime() - start));
            }
        }
    }
}
