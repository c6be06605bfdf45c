import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Producers that each write the topic of their name, and note in NAME.csv what they were told.
 * It answers each line "NAME COMMAND ARGUMENTS" with "ok". Only "flush" waits for the brokers.
 */
public class Senders {
    public static void main(String[] arguments) throws Exception {
        Map<String, Sender> senders = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var words = List.of(line.split(" "));
            var rest = words.subList(2, words.size());
            var sender = senders.get(words.get(0));
            switch (words.get(1)) {
                case "create" -> senders.put(words.get(0), new Sender(words.get(0), rest));
                case "send" -> sender.start(() -> sender.send(rest));
                case "abort" -> sender.start(() -> sender.abort(rest));
                case "flush" -> sender.flush();
                default -> throw new IllegalArgumentException(line);
            }
            System.out.println("ok");
        }
    }

    private static class Sender {
        private final String topic;
        private final KafkaProducer<String, String> producer;
        private final boolean isTransactional;
        private final PrintStream file;
        private final ExecutorService thread = Executors.newSingleThreadExecutor(work -> {
            var daemon = new Thread(work);
            daemon.setDaemon(true);
            return daemon;
        });
        private final List<Future<?>> started = new ArrayList<>();

        Sender(String topic, List<String> pairs) throws IOException {
            Map<String, Object> settings = new HashMap<>();
            pairs.forEach(pair -> settings.put(pair.split("=")[0], pair.split("=")[1]));
            this.topic = topic;
            producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            isTransactional = settings.containsKey("transactional.id");
            if (isTransactional) {
                producer.initTransactions();
            }
            file = new PrintStream(topic + ".csv");
            file.println("id,time,partition,offset,outcome");
        }

        void start(Runnable work) {
            started.add(thread.submit(work));
        }

        void flush() throws Exception {
            for (var work : started) {
                work.get();
            }
            producer.flush();
        }

        void send(List<String> ids) {
            if (isTransactional) {
                commit(ids);
                return;
            }
            for (String id : ids) {
                producer.send(toRecord(id), (place, error) -> note(id, place, error == null ? "acknowledged" : "unknown"));
            }
        }

        void abort(List<String> ids) {
            var places = write(ids);
            producer.abortTransaction();
            ids.forEach(id -> note(id, places.get(id), "failed"));
        }

        /** Repeats a transaction that it had to abort. */
        private void commit(List<String> ids) {
            var places = write(ids);
            try {
                producer.commitTransaction();
                ids.forEach(id -> note(id, places.get(id), "acknowledged"));
            } catch (KafkaException error) {
                error.printStackTrace();
                producer.abortTransaction();
                ids.forEach(id -> note(id, places.get(id), "failed"));
                commit(ids);
            }
        }

        private Map<String, RecordMetadata> write(List<String> ids) {
            Map<String, RecordMetadata> places = new HashMap<>();
            producer.beginTransaction();
            try {
                ids.forEach(id -> producer.send(toRecord(id), (place, error) -> places.put(id, place)));
            } catch (KafkaException error) {
                error.printStackTrace(); // An earlier send has failed, and so will the commit.
            }
            producer.flush();
            return places;
        }

        private ProducerRecord<String, String> toRecord(String id) {
            return new ProducerRecord<>(topic, id, "{\"id\": \"" + id + "\"}");
        }

        private synchronized void note(String id, RecordMetadata place, String outcome) {
            String cells = place == null ? "," : place.partition() + "," + place.offset();
            file.println(String.join(",", id, Instant.now().toString(), cells, outcome));
        }
    }
}
