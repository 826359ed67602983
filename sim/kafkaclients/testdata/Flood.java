import java.util.ArrayList;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

// Writes its input to "hot", and orders with the same producer until all of it is acknowledged.
public class Flood {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0]);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            var order = new ProducerRecord<String, String>("orders", "placed");
            producer.send(order).get();
            var acks = new ArrayList<Future<RecordMetadata>>();
            for (var line : new String(System.in.readAllBytes()).split("\n")) {
                acks.add(producer.send(new ProducerRecord<>("hot", line)));
            }
            long orders = 0, slowest = 0;
            for (var ack : acks) {
                for (; !ack.isDone(); orders++) {
                    long began = System.nanoTime();
                    producer.send(order).get();
                    slowest = Math.max(slowest, System.nanoTime() - began);
                    Thread.sleep(10);
                }
                ack.get();
            }
            System.out.printf("%d orders, the slowest in %d ms%n", orders, slowest / 1_000_000);
        }
    }
}
