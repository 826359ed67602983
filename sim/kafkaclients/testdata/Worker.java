import static org.apache.kafka.clients.consumer.AcknowledgeType.*;

import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs two members of the share group "workers", which treat each record of the topic "orders" as
 * its value says. The arguments are the brokers and a directory. In that, all processes append to
 * the file "events" what they are about to acknowledge, and what the broker has confirmed.
 */
public class Worker {
    static Path directory;
    static FileOutputStream events;

    public static void main(String[] args) throws IOException {
        directory = Path.of(args[1]);
        events = new FileOutputStream(directory.resolve("events").toFile(), true);
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (int i = 0; i < 2; i++) {
            new Thread(() -> new Worker().run(args[0])).start();
        }
    }

    final Map<String, Integer> renewals = new HashMap<>();

    void run(String brokers) {
        var settings = Map.<String, Object>of("bootstrap.servers", brokers, "group.id", "workers",
            "share.acknowledgement.mode", "explicit", "max.poll.records", 4);
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        while (true) {
            try {
                serve(consumer);
            } catch (RetriableException e) {
                System.err.println(e); // a broker is down
            }
        }
    }

    void serve(ShareConsumer<String, String> consumer) {
        var sent = new LinkedHashMap<ConsumerRecord<String, String>, AcknowledgeType>();
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
            var type = work(record);
            log(type.name(), record);
            consumer.acknowledge(record, type);
            sent.put(record, type);
        }
        if (sent.isEmpty()) {
            return;
        }
        consumer.commitSync().forEach((TopicIdPartition partition, Optional<?> failure) -> sent.forEach((record, type) -> {
            if (failure.isEmpty() && record.partition() == partition.partition()) {
                log("confirmed-" + type.name(), record);
            }
        }));
    }

    AcknowledgeType work(ConsumerRecord<String, String> record) {
        int delivery = record.deliveryCount().get();
        switch (record.value().split(":")[1]) {
            case "release":
                return delivery == 1 ? RELEASE : ACCEPT;
            case "reject":
                return Files.exists(directory.resolve("repaired")) ? ACCEPT : REJECT;
            case "renew":
                return renewals.merge(record.key() + record.value() + delivery, 1, Integer::sum) <= 2 ? RENEW : ACCEPT;
            case "hang":
                hangOnce(record);
        }
        return ACCEPT;
    }

    /** Keeps the first worker that gets a record busy until its process is killed. */
    void hangOnce(ConsumerRecord<String, String> record) {
        try {
            if (directory.resolve(record.key() + record.value()).toFile().createNewFile()) {
                log("hang", record);
                Thread.sleep(Long.MAX_VALUE);
            }
        } catch (IOException | InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    void log(String event, ConsumerRecord<String, String> r) {
        var line = String.format("%s %s %s %s/%d@%d %d %d %d%n", event, r.key(), r.value().split(":")[0], r.topic(), r.partition(), r.offset(),
            r.deliveryCount().get(), ProcessHandle.current().pid(), System.currentTimeMillis());
        try {
            events.write(line.getBytes()); // one write, so that lines do not mix
        } catch (IOException e) {
            throw new IllegalStateException(e);
        }
    }
}
