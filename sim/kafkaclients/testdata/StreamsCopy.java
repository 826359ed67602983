import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;
import org.apache.kafka.streams.state.*;

/**
 * Copies topic "in" to topic "out" exactly once, and runs the steps that frameworks_test.go describes.
 * It appends to each value how many records of its key the state store has seen before. The argument is the brokers.
 */
public class StreamsCopy {
    /** A Hold blocks the next transaction after its first "write", or before it sends its "offsets" or its "commit". */
    record Hold(String point, CompletableFuture<Void> reached, CompletableFuture<Void> release) {}

    static volatile Hold hold;

    public static void main(String[] args) {
        var settings = new Properties();
        settings.put("application.id", "copy");
        settings.put("bootstrap.servers", args[0]);
        settings.put("processing.guarantee", "exactly_once_v2");

        var builder = new StreamsBuilder();
        builder.addStateStore(Stores.keyValueStoreBuilder(Stores.persistentKeyValueStore("counts"), Serdes.String(), Serdes.Long()));
        builder.stream("in", Consumed.with(Serdes.String(), Serdes.String()))
                .processValues(Counter::new, "counts")
                .to("out", Produced.with(Serdes.String(), Serdes.String()));
        var streams = new KafkaStreams(builder.build(), settings, new DefaultKafkaClientSupplier() {
            @Override
            public Producer<byte[], byte[]> getProducer(Map<String, Object> config) {
                return new HoldingProducer(config);
            }
        });
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                exit("Streams has shut down");
            }
        });
        streams.start();

        for (var in = new Scanner(System.in); in.hasNextLine(); System.out.println("ok")) {
            var step = in.nextLine();
            switch (step) {
                case "checkpoint" -> {} // Streams commits by itself
                case "hold write", "hold offsets", "hold commit" -> hold = new Hold(step.split(" ")[1], new CompletableFuture<>(), new CompletableFuture<>());
                case "await hold" -> hold.reached.join();
                case "release" -> hold.release.complete(null);
                default -> exit("unknown step " + step);
            }
        }
        exit("the input has ended");
    }

    static void exit(String why) {
        System.err.println(why);
        Runtime.getRuntime().halt(1);
    }

    static class Counter extends ContextualFixedKeyProcessor<String, String, String> {
        @Override
        public void process(FixedKeyRecord<String, String> record) {
            KeyValueStore<String, Long> counts = context().getStateStore("counts");
            long count = Objects.requireNonNullElse(counts.get(record.key()), 0L);
            counts.put(record.key(), count + 1);
            context().forward(record.withValue(record.value() + " " + count));
        }
    }

    static class HoldingProducer extends KafkaProducer<byte[], byte[]> {
        HoldingProducer(Map<String, Object> config) {
            super(config, new ByteArraySerializer(), new ByteArraySerializer());
        }

        @Override
        public Future<RecordMetadata> send(ProducerRecord<byte[], byte[]> record, Callback callback) {
            var result = super.send(record, callback);
            pass("write");
            return result;
        }

        @Override
        public void sendOffsetsToTransaction(Map<TopicPartition, OffsetAndMetadata> offsets, ConsumerGroupMetadata group) {
            pass("offsets");
            super.sendOffsetsToTransaction(offsets, group);
        }

        @Override
        public void commitTransaction() {
            pass("commit");
            super.commitTransaction();
        }

        void pass(String point) {
            var current = hold;
            if (current != null && current.point.equals(point) && !current.reached.isDone()) {
                flush();
                current.reached.complete(null);
                current.release.join();
            }
        }
    }
}
