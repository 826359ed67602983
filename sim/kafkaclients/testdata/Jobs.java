import static org.apache.kafka.clients.consumer.AcknowledgeType.*;

import java.io.IOException;
import java.net.URI;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import javax.security.auth.callback.*;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Runs the workers that queue_workers_test.go describes. */
public class Jobs {
    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (var name : args) {
            var consumer = new KafkaShareConsumer<>(settings(), new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(System.getenv("QUEUE")));
            new Thread(() -> work(name, consumer)).start();
        }
        System.out.println("ready");
    }

    static Map<String, Object> settings() {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", System.getenv("BROKERS"),
            "group.id", System.getenv("QUEUE"), "share.acknowledgement.mode", "explicit"));
        if (!System.getenv("PER_POLL").equals("0")) {
            settings.put("max.poll.records", System.getenv("PER_POLL"));
        }
        if (System.getenv("RECORD_LIMIT").equals("true")) {
            settings.put("share.acquire.mode", "record_limit");
        }
        if (!System.getenv("TOKEN_URL").isEmpty()) {
            settings.putAll(Map.of("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "OAUTHBEARER",
                "sasl.jaas.config", OAuthBearerLoginModule.class.getName() + " required;",
                "sasl.login.callback.handler.class", Login.class, "sasl.login.refresh.window.factor", 0.5));
        }
        return settings;
    }

    static void work(String name, ShareConsumer<String, String> consumer) {
        while (true) {
            var records = new ArrayList<ConsumerRecord<String, String>>();
            consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
            boolean spoiled = records.stream().anyMatch(r -> r.value().endsWith("bad"));
            for (var record : records) {
                consumer.acknowledge(record, spoiled ? RELEASE : run(name, record.value().split(" ")));
            }
        }
    }

    static AcknowledgeType run(String name, String[] job) {
        if (job[2].equals("broken") && !Files.exists(Path.of(System.getenv("REPAIRED")))) {
            return REJECT;
        }
        long began = System.currentTimeMillis();
        try {
            Thread.sleep(Long.parseLong(job[1]));
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
        System.out.println(job[0] + " " + name + " " + began + " " + System.currentTimeMillis());
        return ACCEPT;
    }

    record Token(String value, long lifetimeMs, Long startTimeMs, String principalName, Set<String> scope) implements OAuthBearerToken {}

    public static class Login implements AuthenticateCallbackHandler {
        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

        public void close() {}

        public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
            if (!(callbacks[0] instanceof OAuthBearerTokenCallback callback)) {
                throw new UnsupportedCallbackException(callbacks[0]);
            }
            try (var in = URI.create(System.getenv("TOKEN_URL")).toURL().openStream()) {
                var words = new String(in.readAllBytes()).split("\""); // JSON with two strings
                callback.token(new Token(words[3], 1000 * Long.parseLong(words[7]), System.currentTimeMillis(), "worker", Set.of()));
            }
        }
    }
}
