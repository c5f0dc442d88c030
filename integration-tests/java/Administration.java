import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/** Single calls of the admin client, as the oracle for ours. Nothing waits for a change to reach the brokers. */
final class Administration {
    private final Clients clients;

    Administration(Clients clients) {
        this.clients = clients;
    }

    /** Returns the call's result, or the name of Kafka's error as {@code {"error": NAME}}. */
    Object call(JsonNode arguments, Deadline deadline) throws Exception {
        Map<String, String> settings = new HashMap<>();
        arguments.get("settings").properties().forEach(field -> settings.put(field.getKey(), field.getValue().asText()));
        try {
            return call(clients.admin(), arguments.get("call").asText(), arguments.get("name").asText(), settings);
        } catch (ExecutionException failed) {
            if (failed.getCause() instanceof ApiException error) {
                return Map.of("error", Errors.forException(error).name());
            }
            throw failed;
        }
    }

    private static Object call(Admin admin, String call, String name, Map<String, String> settings) throws Exception {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
        Map<String, Object> result = new TreeMap<>();
        switch (call) {
            case "createTopics" -> {
                Optional<Integer> partitions = Optional.ofNullable(settings.remove("partitions")).map(Integer::valueOf);
                Optional<Short> replicas = Optional.ofNullable(settings.remove("replicas")).map(Short::valueOf);
                admin.createTopics(List.of(new NewTopic(name, partitions, replicas).configs(settings))).all().get();
            }
            case "deleteTopics" -> admin.deleteTopics(List.of(name)).all().get();
            case "listTopics" -> admin.describeTopics(admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get())
                .allTopicNames().get().forEach((key, described) -> result.put(key, list(described.isInternal(), described.partitions().stream()
                    .map(partition -> list(partition.leader().id(), partition.replicas().stream().map(Node::id).toList())).toList())));
            case "createPartitions" ->
                admin.createPartitions(Map.of(name, NewPartitions.increaseTo(Integer.parseInt(settings.get("total"))))).all().get();
            case "deleteRecords" -> {
                Map<TopicPartition, RecordsToDelete> offsets = new HashMap<>();
                settings.forEach((partition, offset) ->
                    offsets.put(new TopicPartition(name, Integer.parseInt(partition)), RecordsToDelete.beforeOffset(Long.parseLong(offset))));
                for (var deleted : admin.deleteRecords(offsets).lowWatermarks().entrySet()) {
                    result.put(String.valueOf(deleted.getKey().partition()), deleted.getValue().get().lowWatermark());
                }
            }
            case "deleteConsumerGroups" -> admin.deleteConsumerGroups(List.of(name)).all().get();
            case "describeConfigs" -> admin.describeConfigs(List.of(topic)).all().get().get(topic).entries()
                .forEach(entry -> result.put(entry.name(), list(entry.value(), entry.source().name(), entry.isSensitive())));
            case "incrementalAlterConfigs" -> {
                List<AlterConfigOp> changes = new ArrayList<>();
                settings.forEach((key, value) -> changes.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
                admin.incrementalAlterConfigs(Map.of(topic, changes)).all().get();
            }
            case "listGroups" -> admin.listGroups().all().get().forEach(group -> result.put(group.groupId(),
                list(group.groupState().map(Object::toString).orElse(null), group.type().map(Object::toString).orElse(null), group.protocol())));
            case "describeConsumerGroups" -> {
                var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
                Map<String, Object> members = new TreeMap<>();
                group.members().forEach(member -> members.put(member.consumerId(), list(member.groupInstanceId().orElse(null),
                    member.clientId(), member.host(), sorted(member.assignment().topicPartitions()))));
                return Map.of("state", group.groupState().toString(), "protocol", group.type().toString(), "members", members,
                    "assignor", group.partitionAssignor());
            }
            case "describeShareGroups" -> {
                var group = admin.describeShareGroups(List.of(name)).all().get().get(name);
                Map<String, Object> members = new TreeMap<>();
                group.members().forEach(member -> members.put(member.consumerId(),
                    list(null, member.clientId(), member.host(), sorted(member.assignment().topicPartitions()))));
                return Map.of("state", group.groupState().toString(), "protocol", "Share", "members", members);
            }
            case "describeCluster" -> {
                var cluster = admin.describeCluster();
                cluster.nodes().get().forEach(node -> result.put(node.idString(), list(node.host() + ":" + node.port(), node.rack())));
                return Map.of("id", cluster.clusterId().get(), "brokers", result);
            }
            default -> throw new IllegalArgumentException("unknown call " + call);
        }
        return result;
    }

    /** Denies one operation on a resource to every principal, and allows the others. */
    Object deny(JsonNode arguments, Deadline deadline) throws Exception {
        ResourceType type = ResourceType.fromString(arguments.get("type").asText());
        ResourcePattern resource = new ResourcePattern(type, arguments.get("name").asText(), PatternType.LITERAL);
        AclOperation operation = AclOperation.fromString(arguments.get("operation").asText());
        AclBinding denial = new AclBinding(resource, new AccessControlEntry("User:*", "*", operation, AclPermissionType.DENY));
        AclBinding others = new AclBinding(resource, new AccessControlEntry("User:*", "*", AclOperation.ALL, AclPermissionType.ALLOW));
        clients.admin().createAcls(List.of(others, denial)).all().get();
        deadline.await("the ACL " + denial,
            () -> clients.admin().describeAcls(denial.toFilter()).values().get().isEmpty() ? "it is not listed" : null);
        return null;
    }

    private static List<String> sorted(Collection<TopicPartition> partitions) {
        return partitions.stream().map(TopicPartition::toString).sorted().toList();
    }

    private static List<Object> list(Object... values) {
        return java.util.Arrays.asList(values);
    }
}
