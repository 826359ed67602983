import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Is an oldClient of old_clients_test.go. */
public class Read {
    public static void main(String[] args) throws Exception {
        var settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(args[1], "end")).get();
        }
        settings.put("group.id", args[1]);
        settings.put("auto.offset.reset", "earliest");
        settings.put("isolation.level", "read_committed");
        var left = new HashSet<>(List.of(args).subList(1, args.length));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.copyOf(left));
            while (!left.isEmpty()) {
                for (var r : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(r.topic() + " " + r.offset() + " " + r.value());
                    if (r.value().equals("end")) {
                        left.remove(r.topic());
                    }
                }
            }
        }
    }
}
