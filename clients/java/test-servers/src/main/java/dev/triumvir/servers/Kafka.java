package dev.triumvir.servers;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Port;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A Kafka cluster of one broker. A test that uses it needs {@code kafka-clients}. */
public final class Kafka extends Server {
    private static final String FILE = "server.properties";
    private static final String PROPERTIES = """
            node.id=1
            process.roles=broker,controller
            controller.listener.names=CONTROLLER
            log.dirs=data
            log.cleaner.dedupe.buffer.size=2097152
            auto.create.topics.enable=false
            offsets.topic.num.partitions=1
            offsets.topic.replication.factor=1
            transaction.state.log.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            """;

    private Kafka() {
        super("kafka");
    }

    /** Starts a broker without topics. */
    public static Kafka start() {
        return started(new Kafka());
    }

    @Override
    void install() throws IOException {
        Port controller = anotherPort();
        String addresses = "listeners=PLAINTEXT://%1$s,CONTROLLER://%2$s\ncontroller.quorum.voters=1@%2$s\n"
                .formatted(address(), controller.address());
        Files.writeString(directory().resolve(FILE), PROPERTIES + addresses);
        Child.run(
                Programs.java("kafka.tools.StorageTool", "format", "-t", "TriumvirTestClusterAAA", "-c", FILE),
                directory());
    }

    @Override
    List<String> command() {
        return Programs.java("kafka.Kafka", FILE);
    }

    @Override
    void probe() throws IOException {
        new Socket(InetAddress.getLoopbackAddress(), port()).close();
    }

    /** Creates a topic with one partition, and waits until the broker serves it. */
    public void create(String topic) throws ExecutionException, InterruptedException {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", address()));
                KafkaConsumer<String, String> consumer = consumer()) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            consumer.endOffsets(List.of(new TopicPartition(topic, 0)));
        }
    }

    /** Reads the committed records of a topic from its start, until one has the value {@code last}. */
    public List<ConsumerRecord<String, String>> readUntil(String topic, String last) {
        try (KafkaConsumer<String, String> consumer = consumer()) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seekToBeginning(consumer.assignment());
            var records = new ArrayList<ConsumerRecord<String, String>>();
            Await.until(last + " in " + topic, () -> {
                consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
                return records.stream().anyMatch(one -> last.equals(one.value()));
            });
            return records;
        }
    }

    private KafkaConsumer<String, String> consumer() {
        return new KafkaConsumer<>(
                Map.of("bootstrap.servers", address(), "isolation.level", "read_committed"),
                new StringDeserializer(),
                new StringDeserializer());
    }
}
