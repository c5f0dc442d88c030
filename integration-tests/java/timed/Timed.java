import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.LongSupplier;

/** The handler and the measurement of labs/processor/timed.rs, for a Java client. The system properties are the fields of its Task. */
final class Timed {
    private static final AtomicLong handled = new AtomicLong();
    private static final AtomicLong handlerNanos = new AtomicLong();
    private static final AtomicLong oversleptNanos = new AtomicLong();
    private static final long MS = 1_000_000;
    private static final long HANDLER_MILLIS = Long.getLong("handler_ms");
    private static final OperatingSystemMXBean system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    /** Measures handlers that run on other threads and call {@link #handle}. */
    static void measure() {
        measure(handled::get, () -> LockSupport.parkNanos(5 * MS));
    }

    /** Repeats {@code step} through the warm-up and the measured window, and prints the pass. */
    static void measure(LongSupplier count, Runnable step) {
        until(count, step, 1, Duration.ofMinutes(1).toMillis());
        until(count, step, Long.getLong("start_record"), Long.getLong("warmup_ms"));
        long began = System.nanoTime(), cpu = system.getProcessCpuTime();
        long before = count.getAsLong(), nanos = handlerNanos.get();
        until(count, step, Long.getLong("end_record"), Long.getLong("window_ms"));
        long records = count.getAsLong() - before;
        if (before == 0 || records == 0) {
            // The client's threads would outlive an exception.
            System.err.println("the client handled no records in the measured window");
            Runtime.getRuntime().halt(1);
        }
        System.out.println("{\"records\":%s,\"wall_s\":%s,\"cpu_s\":%s,\"handler_s\":%s}".formatted(
            records, (System.nanoTime() - began) / 1e9, (system.getProcessCpuTime() - cpu) / 1e9, (handlerNanos.get() - nanos) / 1e9));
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

    private static void until(LongSupplier count, Runnable step, long records, long limitMillis) {
        long start = System.nanoTime();
        while (count.getAsLong() < records && System.nanoTime() - start < limitMillis * MS) {
            step.run();
        }
    }
}
