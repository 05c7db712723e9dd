// Asks and changes a Kafka cluster with Kafka's own clients. Each line of stdin is a request in JSON, and gets one line of
// stdout: {"ok": ANSWER} or {"error": TEXT}. judge.rs describes the requests.

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

public class Judge {
    static final ObjectMapper JSON = new ObjectMapper();
    static final HexFormat HEX = HexFormat.of();

    final Map<String, Object> settings;
    final Admin admin;

    Judge(String servers) {
        settings = Map.of("bootstrap.servers", servers, "reconnect.backoff.max.ms", "200", "retry.backoff.max.ms", "200");
        admin = Admin.create(settings);
    }

    public static void main(String[] arguments) throws IOException {
        var judge = new Judge(arguments[0]);
        var requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var answers = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = requests.readLine()) != null; ) {
            var answer = new HashMap<String, Object>();
            try {
                answer.put("ok", judge.answer(JSON.readTree(line)));
            } catch (Exception error) {
                answer.put("error", error.toString());
            }
            answers.println(JSON.writeValueAsString(answer));
        }
        System.exit(0);
    }

    Object answer(JsonNode request) throws Exception {
        var topic = request.path("topic").asText();
        var name = request.path("name").asText();
        return switch (request.get("do").asText()) {
            case "create" -> {
                var created = new NewTopic(topic, Optional.of(request.get("partitions").asInt()), Optional.empty());
                var configs = JSON.convertValue(request.get("configs"), new TypeReference<Map<String, String>>() {});
                yield admin.createTopics(List.of(created.configs(configs))).all().get();
            }
            case "place" -> {
                var replicas = JSON.convertValue(request.get("replicas"), new TypeReference<Map<Integer, List<Integer>>>() {});
                yield admin.createTopics(List.of(new NewTopic(topic, replicas))).all().get();
            }
            case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
            case "topics" -> admin.listTopics().names().get();
            case "leaders" -> partitions(topic).stream().map(one -> one.leader() == null ? -1 : one.leader().id()).toList();
            case "grow" -> admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(request.get("partitions").asInt()))).all().get();
            case "alter" -> {
                var change = new AlterConfigOp(new ConfigEntry(name, request.get("value").asText()), AlterConfigOp.OpType.SET);
                yield admin.incrementalAlterConfigs(Map.of(config(topic), List.of(change))).all().get();
            }
            case "config" -> admin.describeConfigs(List.of(config(topic))).all().get().get(config(topic)).get(name).value();
            case "truncate" -> {
                var all = RecordsToDelete.beforeOffset(-1);
                yield admin.deleteRecords(Map.of(new TopicPartition(topic, 0), all)).all().get();
            }
            case "allow" -> admin.createAcls(List.of(acl(request))).all().get();
            case "revoke" -> admin.deleteAcls(List.of(acl(request).toFilter())).all().get().size();
            case "acls" -> admin.describeAcls(acl(request).toFilter()).values().get().size();
            case "scram" -> {
                var info = new ScramCredentialInfo(ScramMechanism.fromMechanismName(request.get("mechanism").asText()), 4096);
                var user = new UserScramCredentialUpsertion(name, info, request.get("password").asText());
                yield admin.alterUserScramCredentials(List.of(user)).all().get();
            }
            case "transactions" -> {
                var states = new HashMap<String, String>();
                admin.listTransactions().all().get().forEach(one -> states.put(one.transactionalId(), one.state().toString()));
                yield states;
            }
            case "delete-group" -> admin.deleteConsumerGroups(List.of(name)).all().get();
            case "produce" -> produce(topic, request.get("key").asText(), request.get("value").asText());
            case "read" -> read(topic, request.get("isolation").asText());
            default -> throw new IllegalArgumentException(request.toString());
        };
    }

    static ConfigResource config(String topic) {
        return new ConfigResource(ConfigResource.Type.TOPIC, topic);
    }

    static AclBinding acl(JsonNode request) {
        var type = ResourceType.fromString(request.get("type").asText());
        var operation = AclOperation.fromString(request.get("operation").asText());
        return new AclBinding(
                new ResourcePattern(type, request.get("prefix").asText(), PatternType.PREFIXED),
                new AccessControlEntry("User:" + request.get("user").asText(), "*", operation, AclPermissionType.ALLOW));
    }

    List<TopicPartitionInfo> partitions(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    }

    KafkaProducer<byte[], byte[]> producer;

    int produce(String topic, String key, String value) throws Exception {
        if (producer == null) {
            producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        }
        return producer.send(new ProducerRecord<>(topic, HEX.parseHex(key), HEX.parseHex(value))).get().partition();
    }

    final Map<String, KafkaConsumer<byte[], byte[]>> consumers = new HashMap<>();

    KafkaConsumer<byte[], byte[]> consumer(String isolation) {
        var own = new HashMap<>(settings);
        own.putAll(Map.of("isolation.level", isolation, "allow.auto.create.topics", "false", "fetch.max.wait.ms", "10"));
        return new KafkaConsumer<>(own, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    List<Object> read(String topic, String isolation) throws Exception {
        var partitions = partitions(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList();
        var consumer = consumers.computeIfAbsent(isolation, this::consumer);
        var found = new ArrayList<Object>();
        var deadline = System.nanoTime() + Duration.ofSeconds(30).toNanos();
        try {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(one -> consumer.position(one) < ends.get(one))) {
                if (System.nanoTime() > deadline) {
                    throw new IOException("cannot read up to " + ends);
                }
                consumer.poll(Duration.ofMillis(20)).forEach(record -> found.add(describe(record)));
            }
            consumer.unsubscribe();
            return found;
        } catch (Exception error) {
            consumers.remove(isolation).close();
            throw error;
        }
    }

    static List<Object> describe(ConsumerRecord<byte[], byte[]> record) {
        var headers = new HashMap<String, String>();
        record.headers().forEach(header -> headers.put(header.key(), hex(header.value())));
        return Arrays.asList(record.partition(), hex(record.key()), hex(record.value()), headers);
    }

    static String hex(byte[] bytes) {
        return bytes == null ? null : HEX.formatHex(bytes);
    }
}
