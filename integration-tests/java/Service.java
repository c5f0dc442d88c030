import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.common.KafkaException;

/**
 * {@code Service BOOTSTRAP_SERVERS TOPICS GROUP [KEY=VALUE]...}: a poll loop with automatic commits, as the control for
 * src/bin/member/service.rs. It has the same arguments and output.
 */
final class Service {
    public static void main(String[] arguments) throws Exception {
        var properties = new Properties();
        properties.put("group.id", arguments[2]);
        // SIGTERM takes effect between polls, because closing commits everything that a poll has returned.
        properties.put("max.poll.records", "20");
        for (int i = 3; i < arguments.length; i++) {
            String[] setting = arguments[i].split("=", 2);
            properties.put(setting[0], setting[1]);
        }
        long delay = Long.parseLong((String) properties.remove("service.delay.ms"));
        var stopping = new AtomicBoolean();
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping.set(true);
            try {
                main.join();
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            }
        }));
        try (var consumer = new Clients(arguments[0]).consumer(properties)) {
            consumer.subscribe(List.of(arguments[1].split(",")));
            while (!stopping.get()) {
                try {
                    for (var record : consumer.poll(Duration.ofMillis(500))) {
                        Thread.sleep(delay);
                        String label = new String(record.headers().lastHeader("label").value(), StandardCharsets.UTF_8);
                        System.out.println(label + " " + record.partition() + " " + record.offset());
                    }
                } catch (KafkaException e) {
                    System.out.println("fault poll: " + e);
                }
            }
        }
    }
}
