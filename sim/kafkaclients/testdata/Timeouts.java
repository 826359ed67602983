import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Schedules time-outs through the delay topic "later", and cancels some by key. */
public class Timeouts {
    public static void main(String[] args) throws Exception {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", args[0]));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (var key : List.of("plain", "committed", "aborted", "unpaid")) {
                var record = new ProducerRecord<>("later", key, "time-out");
                record.headers().add("delay", "1h".getBytes());
                producer.send(record).get();
            }
            producer.send(new ProducerRecord<>("later", "plain", null)).get();
        }
        settings.put("transactional.id", "payments");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            pay(producer, "aborted");
            producer.abortTransaction();
            pay(producer, "committed");
            producer.commitTransaction();
        }
    }

    static void pay(Producer<String, String> producer, String key) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("paid", key, key)).get();
        producer.send(new ProducerRecord<>("later", key, null)).get();
    }
}
