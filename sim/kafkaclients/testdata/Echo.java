import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Copies the topic "ticks" to the topic "java", and ends at the first error. */
public class Echo {
    public static void main(String[] args) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(args[0]));
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("ticks"));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                producer.send(new ProducerRecord<>("java", record.value())).get();
            }
        }
    }
}
