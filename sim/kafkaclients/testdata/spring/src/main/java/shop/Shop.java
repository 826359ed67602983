package shop;

import java.util.concurrent.CountDownLatch;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Writes a record for each key in its arguments, and prints as many values. */
@SpringBootApplication
public class Shop {
    static CountDownLatch unread;

    @SuppressWarnings("unchecked")
    public static void main(String[] keys) throws Exception {
        unread = new CountDownLatch(keys.length);
        try (var context = SpringApplication.run(Shop.class)) {
            for (var key : keys) {
                context.getBean(KafkaTemplate.class).send("orders", key, "spring").get();
            }
            unread.await();
        }
    }

    @KafkaListener(topics = "orders")
    void read(String value) {
        System.out.println(value);
        unread.countDown();
    }
}
