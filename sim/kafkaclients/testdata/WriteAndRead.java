import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * Usage: WriteAndRead SETTINGS BOOTSTRAP GROUP COUNT
 *
 * Writes its input's lines KEY:VALUE to the topic "orders". Then prints COUNT values from it, and commits.
 */
public class WriteAndRead {
    public static void main(String[] args) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(args[0]));
        settings.put("bootstrap.servers", args[1]);
        settings.put("group.id", args[2]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var results = new ArrayList<Future<RecordMetadata>>();
            for (var line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
                var parts = line.split(":", 2);
                results.add(producer.send(new ProducerRecord<>("orders", parts[0], parts[1])));
            }
            for (var result : results) {
                result.get();
            }
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            for (int left = Integer.parseInt(args[3]); left > 0; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.value());
                    left--;
                }
            }
            consumer.commitSync();
        }
    }
}
