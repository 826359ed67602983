import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs the loads of franz.go with Kafka's own client, all in one JVM so that it stays warm.
 * The arguments are the servers and the batch size in bytes. Each input line is
 * "produce|consume TOPIC RECORDS SIZE RATE", and is answered by "result RATE P50 P99" (ns).
 */
public class Load {
    public static void main(String[] args) throws Exception {
        for (var in = new Scanner(System.in); in.hasNext(); ) {
            String verb = in.next(), topic = in.next();
            int records = in.nextInt(), size = in.nextInt(), rate = in.nextInt();
            System.out.println("result " + (verb.equals("produce")
                ? produce(args[0], args[1], topic, records, size, rate)
                : consume(args[0], topic, records)));
        }
    }

    static String produce(String servers, String batch, String topic, int records, int size, int rate) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "batch.size", batch,
            "buffer.memory", 8L << 20, "linger.ms", rate > 0 ? 0 : 5);
        var value = new byte[size];
        new Random().nextBytes(value);
        var latencies = new long[rate > 0 ? records : 0];
        var failure = new AtomicReference<Exception>();
        double reached;
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            for (int i = 0; i < records && failure.get() == null; i++) {
                int index = i;
                long due = rate > 0 ? start + i * 1_000_000_000L / rate : 0;
                while (rate > 0 && System.nanoTime() < due) {
                    LockSupport.parkNanos(due - System.nanoTime());
                }
                producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> {
                    if (error != null) {
                        failure.set(error);
                    } else if (rate > 0) {
                        latencies[index] = System.nanoTime() - due;
                    }
                });
            }
            producer.flush();
            reached = records * 1e9 / (System.nanoTime() - start);
        }
        if (failure.get() != null) {
            throw failure.get();
        }
        if (rate == 0) {
            return reached + " 0 0";
        }
        Arrays.sort(latencies, rate, records); // the first second connects
        int n = records - rate;
        return reached + " " + latencies[rate + n / 2] + " " + latencies[rate + (int) (n * 99L / 100)];
    }

    static String consume(String servers, String topic, int records) {
        // The receive buffer is that of Kafka's own consumer benchmark.
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "auto.offset.reset", "earliest",
            "receive.buffer.bytes", 2 << 20, "max.poll.records", 10_000);
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList());
            long start = System.nanoTime();
            for (int n = 0; n < records; ) {
                n += consumer.poll(Duration.ofSeconds(1)).count();
            }
            return records * 1e9 / (System.nanoTime() - start) + " 0 0";
        }
    }
}
