import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Executes the Rust harness's commands with the Java client. Each cluster has one long-lived JVM, because starting one costs more than a command.
 *
 * <p>Usage: {@code Helper BOOTSTRAP_SERVERS}. One JSON object per line on stdin, {@code {"id": 1, "command": "...", "limit_ms": 60000,
 * "arguments": {...}}}; one per line on stdout, {@code {"id": 1, "ok": ...}} or {@code {"id": 1, "error": {"kind": "TopicExistsException",
 * "message": "..."}}}. Commands run concurrently, so responses come in any order. The helper exits when stdin closes.
 */
public final class Helper {
    interface Command {
        Object run(JsonNode arguments, Deadline deadline) throws Exception;
    }

    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        // Stdout is reserved for responses, so the output of libraries and tools is redirected.
        // Like the requests, responses are UTF-8 in every locale.
        PrintStream responses = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        System.setOut(System.err);

        Clients clients = new Clients(arguments[0]);
        Topics topics = new Topics(clients);
        Leaders leaders = new Leaders(clients);
        Producing producing = new Producing(clients);
        Recovering recovering = new Recovering(clients);
        Consuming consuming = new Consuming(clients);
        Polling polling = new Polling(clients);
        Groups groups = new Groups(clients);
        Administration administration = new Administration(clients);
        Metrics metrics = new Metrics();
        Map<String, Command> commands = Map.ofEntries(
            Map.entry("format", Storage::format),
            Map.entry("assign", Assignors::assign),
            Map.entry("brokers", leaders::brokers),
            Map.entry("move_leader", leaders::move),
            Map.entry("create_topic", topics::create),
            Map.entry("create_partitions", topics::createPartitions),
            Map.entry("delete_topic", topics::delete),
            Map.entry("describe_topic", topics::describe),
            Map.entry("alter_configs", topics::alterConfigs),
            Map.entry("delete_records", topics::deleteRecords),
            Map.entry("list_offsets", topics::listOffsets),
            Map.entry("committed", topics::committed),
            Map.entry("describe_group", groups::describe),
            Map.entry("share_lag", groups::shareLag),
            Map.entry("admin", administration::call),
            Map.entry("deny", administration::deny),
            Map.entry("produce", producing::produce),
            Map.entry("produce_records", producing::produceRecords),
            Map.entry("end_transaction", producing::endTransaction),
            Map.entry("send", recovering::send),
            Map.entry("transact", recovering::transact),
            Map.entry("consume", consuming::consume),
            Map.entry("offsets", consuming::offsets),
            Map.entry("texts", consuming::texts),
            Map.entry("records", consuming::records),
            Map.entry("open_consumer", polling::open),
            Map.entry("poll", polling::poll),
            Map.entry("seek", polling::seek),
            Map.entry("end_offset", polling::endOffset),
            Map.entry("metrics", metrics::read));

        ExecutorService threads = Executors.newCachedThreadPool();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            JsonNode request = JSON.readTree(line);
            threads.execute(() -> respond(responses, request, commands));
        }
        // The harness is gone, so the JVM does not wait for slow clients or hung commands.
        Runtime.getRuntime().halt(0);
    }

    private static void respond(PrintStream responses, JsonNode request, Map<String, Command> commands) {
        ObjectNode response = JSON.createObjectNode().put("id", request.get("id").asLong());
        try {
            String name = request.get("command").asText();
            Command command = commands.get(name);
            if (command == null) {
                throw new IllegalArgumentException("unknown command " + name);
            }
            Deadline deadline = new Deadline(request.get("limit_ms").asLong());
            response.set("ok", JSON.valueToTree(command.run(request.get("arguments"), deadline)));
        } catch (Throwable thrown) {
            Throwable cause = thrown;
            while ((cause instanceof ExecutionException || cause instanceof CompletionException) && cause.getCause() != null) {
                cause = cause.getCause();
            }
            cause.printStackTrace();
            response.putObject("error").put("kind", cause.getClass().getSimpleName()).put("message", chain(cause));
        }
        synchronized (responses) {
            responses.println(response);
            responses.flush();
        }
    }

    private static String chain(Throwable thrown) {
        StringBuilder text = new StringBuilder(String.valueOf(thrown.getMessage()));
        for (Throwable cause = thrown.getCause(); cause != null; cause = cause.getCause()) {
            text.append("; caused by ").append(cause);
        }
        return text.toString();
    }
}
