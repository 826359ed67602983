import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.List;

/** A directory with a file for each order. It stands in for a real database. */
record Database(Path directory) {
    /** An order has a state, and all events that it has received. */
    record Order(String state, List<String> events) {}

    Order load(String id) throws IOException {
        try {
            var lines = Files.readAllLines(directory.resolve(id));
            return new Order(lines.get(0), lines.subList(1, lines.size()));
        } catch (NoSuchFileException e) {
            return new Order("new", List.of());
        }
    }

    void save(String id, Order order) throws IOException {
        var draft = Files.writeString(directory.resolve(id + ".tmp"), order.state() + "\n" + String.join("\n", order.events()));
        Files.move(draft, directory.resolve(id), StandardCopyOption.ATOMIC_MOVE);
    }

    /** Returns the countries that have a carrier. */
    List<String> countries() throws IOException {
        return Files.readAllLines(directory.resolve("countries.txt"));
    }
}
