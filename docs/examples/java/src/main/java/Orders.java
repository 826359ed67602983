import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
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
    private static volatile boolean stopping;

    public static void main(String[] args) throws InterruptedException {
        var queue = connection();
        queue.put("group.id", "fulfilment");
        queue.put("share.acknowledgement.mode", "explicit");
        queue.put("max.poll.records", "20"); // few enough to finish before their locks run out

        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));

        try (var producer = new KafkaProducer<>(connection(), new StringSerializer(), new StringSerializer());
             var consumer = new KafkaShareConsumer<>(queue, new StringDeserializer(), new StringDeserializer())) {
            var service = new Orders(producer, new Database(Path.of(env("ORDERS_DB"))));
            consumer.subscribe(List.of("orders"));
            while (!stopping) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    consumer.acknowledge(record, service.process(record));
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

    /** Handles a record, and returns what the queue is to do with it. */
    private AcknowledgeType process(ConsumerRecord<String, String> record) throws InterruptedException {
        var order = Objects.toString(record.key(), "");
        var value = Objects.toString(record.value(), "");
        try {
            handle(order, value);
            return AcknowledgeType.ACCEPT;
        } catch (PermanentException e) {
            System.out.println(order + ": " + value + " failed: " + e.getMessage());
            return AcknowledgeType.REJECT; // a dead letter
        } catch (IOException | ExecutionException e) {
            System.out.println(order + ": " + value + " failed: " + e);
            return AcknowledgeType.RELEASE; // a retry
        }
    }

    private void handle(String order, String value)
            throws PermanentException, IOException, ExecutionException, InterruptedException {
        if (!order.matches("[\\w-]{1,64}")) {
            throw new PermanentException("the key is not an order id");
        }

        var words = value.split(" ", 2);
        var event = words[0];
        var detail = words.length > 1 ? words[1] : "";
        var state = db.state(order);
        switch (state + ", " + event) {
            case "new, created" -> {
                var timeout = new ProducerRecord<>("orders-later", order, "timeout");
                timeout.headers().add("delay", detail.getBytes(UTF_8));
                producer.send(timeout).get();
                state = "open";
            }
            case "open, paid" -> {
                // A tombstone cancels the time-out.
                producer.send(new ProducerRecord<>("orders-later", order, null)).get();
                state = "paid";
            }
            case "open, timeout" -> state = "expired";
            case "expired, paid" -> state = "refunded";
            case "paid, packed" -> {
                if (!db.countries().contains(detail)) {
                    throw new PermanentException("no carrier for " + detail);
                }
                state = "shipped";
            }
            case "shipped, delivered" -> state = "closed";
            default -> { // such as a second delivery, or a time-out that was cancelled too late
                System.out.println(order + ": " + value + " ignored");
                return;
            }
        }

        // Saving comes last, so that a crash repeats the step above instead of skipping it.
        db.save(order, state);
        System.out.println(order + ": " + value + " -> " + state);
    }

    /** A failure that no retry can mend. */
    private static class PermanentException extends Exception {
        PermanentException(String reason) {
            super(reason);
        }
    }
}
