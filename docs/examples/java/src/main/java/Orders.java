import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The order service that the examples' README.md describes, with Kafka's Java client. */
public record Orders(Producer<String, String> producer, Database db) {
    private static final String KNOWN_EVENT = "created \\d{1,3}[smh]|paid|timeout|packed [A-Z]{2}|delivered";
    private static final Map<String, String> TRANSITIONS = Map.of(
        "new, created", "open",
        "open, paid", "paid",
        "open, timeout", "expired",
        "expired, paid", "refunded",
        "paid, packed", "shipped",
        "shipped, delivered", "closed");

    private static volatile boolean stopping;

    public static void main(String[] args) {
        var queue = connection();
        queue.put("group.id", "fulfilment");
        queue.put("share.acknowledgement.mode", "explicit");
        queue.put("max.poll.records", "100"); // few enough to finish before their locks run out

        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));

        try (var producer = new KafkaProducer<>(connection(), new StringSerializer(), new StringSerializer());
             var consumer = new KafkaShareConsumer<>(queue, new StringDeserializer(), new StringDeserializer())) {
            var service = new Orders(producer, new Database(Path.of(env("ORDERS_DB"))));
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error != null) {
                    System.out.println("not acknowledged, so they may come again: " + offsets + ": " + error);
                }
            });
            consumer.subscribe(List.of("orders"));
            while (!stopping) {
                // A strict queue hands out one event of an order at a time, so those of a poll are independent.
                var changes = new ArrayList<Change>();
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> changes.add(service.begin(record)));
                producer.flush();
                for (var change : changes) {
                    consumer.acknowledge(change.record, service.finish(change));
                }
            }
        } finally {
            closed.complete(null);
        }
    }

    private static Properties connection() {
        var settings = new Properties();
        settings.put("bootstrap.servers", env("ORDERS_KAFKA_BROKERS"));
        settings.put("security.protocol", "SASL_SSL");
        settings.put("ssl.truststore.type", "PEM");
        settings.put("ssl.truststore.location", env("ORDERS_CA"));
        settings.put("sasl.mechanism", "SCRAM-SHA-512");
        settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required"
            + " username=\"fulfilment\" password=\"" + env("ORDERS_PASSWORD") + "\";");
        return settings;
    }

    private static String env(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set");
    }

    /** What an event does to its order. It is saved once its writes are stored. */
    private static class Change {
        final List<Future<?>> writes = new ArrayList<>();
        ConsumerRecord<String, String> record;
        Database.Order order; // null for a repeat
        Exception failure;
    }

    private Change begin(ConsumerRecord<String, String> record) {
        var change = new Change();
        change.record = record;
        try {
            change.order = apply(Objects.toString(record.key(), ""), Objects.toString(record.value(), ""), change.writes);
        } catch (PermanentException | IOException e) {
            change.failure = e;
        }
        return change;
    }

    private Database.Order apply(String id, String event, List<Future<?>> writes) throws PermanentException, IOException {
        if (!id.matches("[\\w-]{1,64}") || !event.matches(KNOWN_EVENT)) {
            throw new PermanentException("not an order id and a known event");
        }
        var order = db.load(id);
        if (order.events().contains(event)) {
            return null;
        }

        // An event that came early takes effect once the order's state fits it.
        var state = order.state();
        var events = new ArrayList<>(order.events());
        events.add(event);
        for (int i = 0; i < events.size(); i++) {
            var words = events.get(i).split(" ");
            var next = TRANSITIONS.get(state + ", " + words[0]);
            if (next != null) {
                enter(id, next, words[words.length - 1], writes);
                state = next;
                i = -1;
            }
        }
        return new Database.Order(state, events);
    }

    /** Starts the work for an order's next state. */
    private void enter(String id, String state, String detail, List<Future<?>> writes) throws PermanentException, IOException {
        if (state.equals("open")) {
            var timeout = new ProducerRecord<>("orders-later", id, "timeout");
            timeout.headers().add("delay", detail.getBytes(UTF_8));
            writes.add(producer.send(timeout));
        } else if (state.equals("paid")) { // a tombstone cancels the time-out
            writes.add(producer.send(new ProducerRecord<>("orders-later", id, null)));
        } else if (state.equals("shipped") && !db.countries().contains(detail)) {
            throw new PermanentException("no carrier for " + detail);
        }
    }

    /** Saves a change, and returns what the queue is to do with its event. */
    private AcknowledgeType finish(Change change) {
        var prefix = change.record.key() + ": " + change.record.value();
        try {
            if (change.failure != null) {
                throw change.failure;
            }
            for (var write : change.writes) {
                write.get();
            }
            // Saving comes last, so that a crash repeats the writes instead of skipping them.
            if (change.order != null) {
                db.save(change.record.key(), change.order);
            }
            System.out.println(prefix + (change.order == null ? " is a repeat" : " -> " + change.order.state()));
            return AcknowledgeType.ACCEPT;
        } catch (Exception e) {
            System.out.println(prefix + " failed: " + e.getMessage());
            return e instanceof PermanentException ? AcknowledgeType.REJECT : AcknowledgeType.RELEASE; // a dead letter, or a retry
        }
    }

    /** A failure that no retry can mend. */
    private static class PermanentException extends Exception {
        PermanentException(String reason) {
            super(reason);
        }
    }
}
