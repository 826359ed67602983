import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Writes the records of old_clients_test.go. The arguments are the servers, and topics named STATE-CODEC. */
public class Fill {
    public static void main(String[] args) throws Exception {
        for (var topic : List.of(args).subList(1, args.length)) {
            var settings = new Properties();
            settings.put("bootstrap.servers", args[0]);
            settings.put("compression.type", topic.split("-")[1]);
            settings.put("linger.ms", "60000");
            settings.put("batch.size", "1000000");
            if (topic.startsWith("aborted")) {
                settings.put("transactional.id", topic);
            }
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                if (topic.startsWith("aborted")) {
                    transact(producer, topic);
                } else {
                    fill(producer, topic);
                }
            }
        }
    }

    /** Writes batches of 200 records, each more than a block of snappy's framing. Every other key is repeated. */
    static void fill(KafkaProducer<String, String> producer, String topic) throws Exception {
        for (int n = 0; n < 600; n++) {
            producer.send(new ProducerRecord<>(topic, n % 2 == 0 ? "repeated" : "key-" + n, n + "x".repeat(400)));
            if (n % 200 == 199) {
                producer.flush();
            }
        }
        producer.send(new ProducerRecord<>(topic, "last", "end"));
    }

    /** Aborts after a transaction that has left the topic out. */
    static void transact(KafkaProducer<String, String> producer, String topic) throws Exception {
        producer.initTransactions();
        for (var value : List.of("elsewhere", "aborted", "committed", "elsewhere", "aborted", "end")) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(value.equals("elsewhere") ? value : topic, value, value));
            producer.flush();
            if (value.equals("aborted")) {
                producer.abortTransaction();
            } else {
                producer.commitTransaction();
            }
        }
    }
}
