import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.*;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.StreamMap;

/**
 * Copies topic "in" to topic "out" exactly once, and runs the steps that frameworks_test.go describes.
 * The arguments are the brokers and settings for the sink's producer.
 */
public class FlinkCopy {
    static final int PARALLELISM = 2;
    static final int MAX_RESTARTS = 5;

    /** Set while commits must wait. It completes exceptionally to make the waiting tasks fail. */
    static volatile CompletableFuture<Void> release;

    public static void main(String[] args) throws Exception {
        var settings = Configuration.fromMap(Map.of(
                "jobmanager.bind-host", "127.0.0.1", "taskmanager.bind-host", "127.0.0.1", "rest.bind-address", "127.0.0.1"));
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder()
                .setConfiguration(settings).withRandomPorts().setNumSlotsPerTaskManager(PARALLELISM).build());
        cluster.start();
        var job = cluster.submitJob(define(args).getStreamGraph().getJobGraph()).get().getJobID();
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> exitIfFailed(cluster, job), 1, 1, TimeUnit.SECONDS);

        for (var in = new Scanner(System.in); in.hasNextLine(); System.out.println("ok")) {
            var step = in.nextLine();
            switch (step) {
                case "checkpoint", "await hold" -> checkpoint(cluster, job);
                case "hold commit" -> release = new CompletableFuture<>();
                case "release" -> takeRelease().complete(null);
                case "fail" -> takeRelease().completeExceptionally(new Exception("the test fails this task"));
                default -> exit("unknown step " + step);
            }
        }
        exit("the input has ended");
    }

    static StreamExecutionEnvironment define(String[] args) {
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(args[0])
                .setTopics("in")
                .setValueOnlyDeserializer(new SimpleStringSchema());
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("copy")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic("out")
                        .setKeySerializationSchema((String value) -> value.split(" ")[0].getBytes())
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build());
        for (var setting : List.of(args).subList(1, args.length)) {
            sink.setProperty(setting.split("=")[0], setting.split("=")[1]);
        }
        var env = new StreamExecutionEnvironment();
        env.setParallelism(PARALLELISM);
        env.enableCheckpointing(Duration.ofDays(10_000).toMillis()); // only the test triggers checkpoints
        env.fromSource(source.build(), WatermarkStrategy.noWatermarks(), "in")
                .transform("hold", Types.STRING, new Hold())
                .sinkTo(sink.build());
        return env;
    }

    /** Returns when a checkpoint is complete. None can be taken while the job starts or restarts. */
    static void checkpoint(MiniCluster cluster, JobID job) throws Exception {
        while (true) {
            try {
                cluster.triggerCheckpoint(job).get();
                return;
            } catch (ExecutionException e) {
                Thread.sleep(500);
            }
        }
    }

    static void exitIfFailed(MiniCluster cluster, JobID job) {
        cluster.getExecutionGraph(job).thenAccept(graph -> {
            if (graph.getState().isTerminalState()) {
                exit("the job has ended");
            }
            for (var task : graph.getAllExecutionVertices()) {
                if (task.getCurrentExecutionAttempt().getAttemptNumber() > MAX_RESTARTS) {
                    exit("the job keeps failing");
                }
            }
        });
    }

    static CompletableFuture<Void> takeRelease() {
        var taken = release;
        release = null;
        return taken;
    }

    static void exit(String why) {
        System.err.println(why);
        Runtime.getRuntime().halt(1);
    }

    /** Runs in the sink's task, and can block it between a checkpoint and the commit that follows. */
    static class Hold extends StreamMap<String, String> {
        Hold() {
            super(value -> value);
        }

        @Override
        public void snapshotState(StateSnapshotContext context) throws Exception {
            super.snapshotState(context);
            var awaited = release;
            if (awaited != null) { // the notice of the checkpoint's completion queues behind this mail
                getContainingTask().getEnvironment().getMainMailboxExecutor().execute(awaited::get, "hold");
            }
        }
    }
}
