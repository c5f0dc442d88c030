import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.telemetry.ClientTelemetryContext;
import org.apache.kafka.server.telemetry.ClientTelemetryExporter;
import org.apache.kafka.server.telemetry.ClientTelemetryExporterProvider;
import org.apache.kafka.server.telemetry.ClientTelemetryPayload;
import org.apache.kafka.shaded.io.opentelemetry.proto.common.v1.KeyValue;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.Metric;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.MetricsData;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.NumberDataPoint;
import org.apache.kafka.shaded.io.opentelemetry.proto.metrics.v1.ResourceMetrics;

/** A broker plugin for {@code metric.reporters} that logs each pushed data point (KIP-714) as "telemetry " and a JSON object. */
public final class TelemetryReceiver implements MetricsReporter, ClientTelemetryExporterProvider {
    private static final ObjectMapper JSON = new ObjectMapper();

    @Override
    public ClientTelemetryExporter clientTelemetryExporter() {
        return (context, payload) -> {
            try {
                for (ResourceMetrics resource : MetricsData.parseFrom(payload.data()).getResourceMetricsList()) {
                    for (var scope : resource.getScopeMetricsList()) {
                        for (Metric metric : scope.getMetricsList()) {
                            print(context, payload, resource, metric);
                        }
                    }
                }
            } catch (IOException exception) {
                throw new UncheckedIOException(exception);
            }
        };
    }

    private static void print(ClientTelemetryContext context, ClientTelemetryPayload payload, ResourceMetrics resource, Metric metric) throws IOException {
        String kind = metric.hasSum() ? metric.getSum().getAggregationTemporality() + " monotonic=" + metric.getSum().getIsMonotonic() : "gauge";
        for (NumberDataPoint point : metric.hasSum() ? metric.getSum().getDataPointsList() : metric.getGauge().getDataPointsList()) {
            double value = point.hasAsInt() ? point.getAsInt() : point.getAsDouble();
            System.out.println("telemetry " + JSON.writeValueAsString(Map.of(
                "client_id", context.authorizableRequestContext().clientId(),
                "instance_id", payload.clientInstanceId().toString(),
                "terminating", payload.isTerminating(),
                "resource", map(resource.getResource().getAttributesList()),
                "name", metric.getName(),
                "kind", kind,
                "attributes", map(point.getAttributesList()),
                "value", String.valueOf(value))));
        }
    }

    private static Map<String, String> map(List<KeyValue> attributes) {
        return attributes.stream().collect(Collectors.toMap(KeyValue::getKey, pair -> pair.getValue().getStringValue()));
    }

    @Override
    public void configure(Map<String, ?> configs) { }

    @Override
    public void init(List<KafkaMetric> metrics) { }

    @Override
    public void metricChange(KafkaMetric metric) { }

    @Override
    public void metricRemoval(KafkaMetric metric) { }

    @Override
    public void close() { }
}
