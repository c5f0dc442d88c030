import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;
import java.util.TreeMap;
import javax.management.AttributeNotFoundException;
import javax.management.InstanceNotFoundException;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

/** Reads a broker's metrics over JMX. */
final class Metrics {
    /** Returns the attribute's value for each MBean that matches the pattern and has it. Non-finite values are omitted. */
    Object read(JsonNode arguments, Deadline deadline) throws Exception {
        ObjectName pattern = new ObjectName(arguments.get("pattern").asText());
        String attribute = arguments.get("attribute").asText();
        JMXServiceURL url = new JMXServiceURL("service:jmx:rmi:///jndi/rmi://127.0.0.1:" + arguments.get("port").asInt() + "/jmxrmi");
        Map<String, Double> values = new TreeMap<>();
        // Each read opens a new connection, because the tests restart brokers on the same port.
        try (JMXConnector connector = JMXConnectorFactory.connect(url)) {
            MBeanServerConnection beans = connector.getMBeanServerConnection();
            for (ObjectName name : beans.queryNames(pattern, null)) {
                try {
                    Object value = beans.getAttribute(name, attribute);
                    if (!(value instanceof Number)) {
                        throw new IllegalArgumentException(attribute + " of " + name + " is no number but " + value);
                    }
                    double number = ((Number) value).doubleValue();
                    if (Double.isFinite(number)) { // The mean of no samples is NaN, which JSON cannot represent.
                        values.put(name.getCanonicalName(), number);
                    }
                } catch (InstanceNotFoundException | AttributeNotFoundException gone) {
                    // The bean was removed after the query, or it matches the pattern but lacks this attribute.
                }
            }
        }
        return values;
    }
}
