import java.util.concurrent.TimeoutException;

/** A command's time limit. It only guards against a hung cluster, and never affects a successful result. */
final class Deadline {
    interface Condition {
        /** Returns null if the condition holds, and otherwise a description of what is missing. */
        String missing() throws Exception;
    }

    private final long end;
    private final long limitMs;

    Deadline(long limitMs) {
        this.limitMs = limitMs;
        this.end = System.nanoTime() + limitMs * 1_000_000;
    }

    void await(String what, Condition condition) throws Exception {
        for (String missing; (missing = condition.missing()) != null; Thread.sleep(50)) {
            check(what, missing);
        }
    }

    void check(String what, String state) throws TimeoutException {
        if (System.nanoTime() > end) {
            throw new TimeoutException(what + " did not happen within " + limitMs + " ms: " + state);
        }
    }
}
