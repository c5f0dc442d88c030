import java.util.List;
import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;

/** Prints the client and name of every key of the kafka-clients jar on the class path. */
public class ClientKeys {
    public static void main(String[] arguments) throws Exception {
        for (String client : List.of("consumer.ConsumerConfig", "producer.ProducerConfig", "admin.AdminClientConfig")) {
            // Old releases have no configDef().
            var field = Class.forName("org.apache.kafka.clients." + client).getDeclaredField("CONFIG");
            field.setAccessible(true);
            for (var key : new TreeMap<>(((ConfigDef) field.get(null)).configKeys()).values()) {
                System.out.println(client.split("\\.")[0] + "\t" + key.name);
            }
        }
    }
}
