import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/** Runs the steps that steps_test.go describes. The arguments are a topic and settings. */
public class Steps {
    static final Properties settings = new Properties();
    static KafkaProducer<String, String> producer;
    static KafkaConsumer<String, String> consumer;

    public static void main(String[] args) throws Exception {
        for (var setting : List.of(args).subList(1, args.length)) {
            settings.load(new java.io.StringReader(setting));
        }
        for (var in = new Scanner(System.in); in.hasNextLine(); ) {
            try {
                run(args[0], in.nextLine().split(" "));
                System.out.println("ok");
            } catch (ProducerFencedException | OutOfOrderSequenceException | AuthorizationException e) {
                System.out.println("fatal " + e); // as in KafkaProducer's documentation
            } catch (KafkaException | java.util.concurrent.ExecutionException e) {
                System.out.println("abortable " + e + " " + e.getCause());
            }
        }
    }

    static void run(String topic, String[] step) throws Exception {
        switch (step[0]) {
            case "new" -> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "send" -> producer.send(new ProducerRecord<>(topic, Integer.valueOf(step[1]), null, step[2])).get();
            case "set" -> settings.put(step[1], step[2]);
            case "relay" -> {
                var sent = new ArrayList<java.util.concurrent.Future<RecordMetadata>>();
                for (var value : List.of(step).subList(1, step.length)) {
                    var record = new ProducerRecord<>(topic, "compressible".repeat(20), value);
                    record.headers().add("id", value.getBytes());
                    sent.add(producer.send(record));
                }
                producer.flush();
                for (var result : sent) {
                    result.get();
                }
            }
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "assign" -> {
                consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
                consumer.assign(List.of(new TopicPartition(topic, 0)));
                consumer.seekToBeginning(List.of());
            }
            case "read" -> {
                var values = new ArrayList<String>();
                while (values.isEmpty()) { // a poll also ends when it has only passed offsets
                    consumer.poll(Duration.ofMinutes(4)).forEach(r -> values.add(r.value()));
                }
                if (!values.equals(List.of(step[1]))) {
                    throw new AssertionError(values);
                }
            }
            default -> throw new AssertionError(step[0]);
        }
    }
}
