import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Makes one call of a client for each line "NAME COMMAND ARGUMENTS", and prints "ok", an offset or the error.
 * It uses only partition 0 of each topic.
 */
public class Producers {
    private static final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private static final Map<String, Future<RecordMetadata>> sends = new HashMap<>();
    private static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                System.out.println(call(line.split(" ")));
            } catch (ExecutionException error) {
                System.out.println(error.getCause());
            } catch (KafkaException error) {
                System.out.println(error);
            }
        }
    }

    private static String call(String[] words) throws Exception {
        var producer = producers.get(words[0]);
        switch (words[1]) {
            case "create" -> producers.put(words[0], create(words));
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "send" -> sends.put(words[3], producer.send(new ProducerRecord<>(words[2], 0, null, words[3])));
            case "send-key" -> sends.put(words[3], producer.send(new ProducerRecord<>(words[2], 0, words[3], "value")));
            case "offset" -> producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition(words[2], 0), new OffsetAndMetadata(Long.parseLong(words[3]))),
                new ConsumerGroupMetadata(words[0]));
            case "await" -> {
                return Long.toString(sends.get(words[2]).get().offset());
            }
            case "position" -> {
                return Long.toString(fetchPosition(words[0], new TopicPartition(words[2], 0)));
            }
            default -> throw new IllegalArgumentException(words[1]);
        }
        return "ok";
    }

    private static KafkaProducer<String, String> create(String[] words) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "linger.ms", 0));
        for (int index = 2; index < words.length; index++) {
            String[] setting = words[index].split("=");
            settings.put(setting[0], setting[1]);
        }
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    /** Returns where a new consumer of the group starts. */
    private static long fetchPosition(String group, TopicPartition partition) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", group,
            "isolation.level", "read_committed",
            "enable.auto.commit", false);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(Set.of(partition));
            return consumer.position(partition, Duration.ofSeconds(10));
        }
    }
}
