import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicLong;

/** The handler and the measurement of labs/processor/timed.rs, for a Java client. The system properties are the fields of its Task. */
final class Timed {
    private static final AtomicLong handled = new AtomicLong();
    private static final AtomicLong handlerNanos = new AtomicLong();
    private static final AtomicLong oversleptNanos = new AtomicLong();
    private static final long MS = 1_000_000;
    private static final long HANDLER_MILLIS = Long.getLong("handler_ms");
    private static final OperatingSystemMXBean system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    /** Prints the samples at the start and at the end of the measurement. */
    static void measure() throws InterruptedException {
        sampleAt(1, Duration.ofMinutes(1).toMillis());
        String start = sampleAt(Long.getLong("start_record"), Long.getLong("warmup_ms"));
        String end = sampleAt(Long.getLong("end_record"), Long.getLong("window_ms"));
        System.out.println("[" + start + "," + end + "]");
    }

    static void handle() {
        if (HANDLER_MILLIS > 0) {
            long start = System.nanoTime();
            long requested = HANDLER_MILLIS * MS - deduction(oversleptNanos.getAndUpdate(nanos -> nanos - deduction(nanos)));
            try {
                Thread.sleep(requested / MS);
            } catch (InterruptedException interrupted) {
                throw new IllegalStateException(interrupted);
            }
            long elapsed = System.nanoTime() - start;
            oversleptNanos.updateAndGet(nanos -> Math.min(nanos + elapsed - requested, 32 * MS));
            handlerNanos.addAndGet(elapsed);
        }
        handled.incrementAndGet();
    }

    private static long deduction(long overslept) {
        return Math.min(overslept / MS, 2) * MS;
    }

    private static String sampleAt(long records, long limitMillis) throws InterruptedException {
        long start = System.nanoTime();
        while (handled.get() < records && System.nanoTime() - start < limitMillis * MS) {
            Thread.sleep(5);
        }
        return "{\"records\":%s,\"handler\":%s,\"wall\":%s,\"cpu\":%s}"
            .formatted(handled.get(), handlerNanos.get() / 1e9, System.nanoTime() / 1e9, system.getProcessCpuTime() / 1e9);
    }
}
