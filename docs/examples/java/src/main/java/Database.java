import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.List;

/** A directory with a file for each order. It stands in for a real database. */
record Database(Path directory) {
    String state(String order) throws IOException {
        try {
            return Files.readString(directory.resolve(order));
        } catch (NoSuchFileException e) {
            return "new";
        }
    }

    void save(String order, String state) throws IOException {
        var draft = Files.writeString(directory.resolve(order + ".tmp"), state);
        Files.move(draft, directory.resolve(order), StandardCopyOption.ATOMIC_MOVE);
    }

    /** Returns those that have a carrier. */
    List<String> countries() throws IOException {
        return Files.readAllLines(directory.resolve("countries.txt"));
    }
}
