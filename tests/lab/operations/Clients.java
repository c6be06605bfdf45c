import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

/**
 * All clients of the trial, and all of them are correct. Arguments: BOOTSTRAP TOLD_FILE LIFE SEED.
 *
 * <p>The applications work on their own. Each line of the standard input is a command, and gets one line as its answer.
 * LIFE counts the starts of this program, and keeps the values of the records unique.
 */
public final class Clients {
    static final int TRANSACTION_TIMEOUT_MS = 20_000;
    static final int LONGEST_TIMEOUT_MS = 900_000;
    static final AtomicInteger names = new AtomicInteger();
    static final Map<String, Integer> progress = new ConcurrentHashMap<>();
    static final Map<String, Writer> scripted = new HashMap<>();
    static volatile boolean isShopOpen = true;
    static String bootstrap;
    static String life;
    static PrintStream told;
    static Random chance;

    interface Application {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        told = new PrintStream(new FileOutputStream(arguments[1], true));
        life = arguments[2];
        chance = new Random(Long.parseLong(arguments[3]));
        supervise("shop", Clients::sell);
        supervise("sensor", Clients::measure);
        supervise("invoicer", Clients::relay);
        supervise("archiver", Clients::archive);
        supervise("counter", Clients::count);
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            try {
                System.out.println("ok " + obey(line.split(" ")));
            } catch (KafkaException | ExecutionException error) {
                error.printStackTrace();
                System.out.println("refused " + error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    static String obey(String[] words) throws Exception {
        String subject = words[1];
        switch (words[0]) {
            case "progress":
                return progress.getOrDefault(subject, 0).toString();
            case "read":
                return readCommitted(subject);
            case "close":
                isShopOpen = false;
                break;
            case "transactional":
                scripted.put(subject, new Writer(subject, LONGEST_TIMEOUT_MS));
                break;
            case "idempotent":
                scripted.put(subject, new Writer());
                break;
            case "begin":
                scripted.get(subject).begin();
                break;
            case "send":
                scripted.get(subject).send(words[2]).get();
                break;
            case "commit", "abort":
                scripted.get(subject).end(words[0].equals("commit"));
                break;
            default:
                throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    /** Starts an application again after each error, with new clients. */
    static void supervise(String name, Application application) {
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
            try {
                application.run();
            } catch (Exception error) {
                System.err.println(name + " starts again after " + error);
            }
        }, 0, 2, TimeUnit.SECONDS);
    }

    static void advance(String application) {
        progress.merge(application, 1, Integer::sum);
    }

    static Properties configure(Map<String, Object> own) {
        var settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("enable.metrics.push", false);
        settings.put("metadata.max.age.ms", 10_000);
        settings.put("retry.backoff.ms", 400);
        settings.put("reconnect.backoff.ms", 400);
        settings.putAll(own);
        return settings;
    }

    static Consumer<String, String> openConsumer(Map<String, Object> own) {
        Properties settings = configure(own);
        settings.put("isolation.level", "read_committed");
        settings.put("enable.auto.commit", false);
        settings.put("auto.offset.reset", "earliest");
        settings.put("session.timeout.ms", 12_000);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** A producer that logs what it is told. A line is TIME EVENT TRANSACTION, and then the record if it has one. */
    static final class Writer implements AutoCloseable {
        final Producer<String, String> producer;
        String transaction = "-";

        Writer() {
            this(Map.of());
        }

        Writer(String transactionalId, int timeoutMs) {
            this(Map.of("transactional.id", transactionalId, "transaction.timeout.ms", timeoutMs));
            try {
                producer.initTransactions();
            } catch (KafkaException error) {
                close();
                throw error;
            }
        }

        private Writer(Map<String, Object> settings) {
            producer = new KafkaProducer<>(configure(settings), new StringSerializer(), new StringSerializer());
        }

        void begin() {
            transaction = "t" + life + "." + names.incrementAndGet();
            producer.beginTransaction();
        }

        Future<RecordMetadata> send(String topic) {
            return send(topic, "v" + life + "." + names.incrementAndGet());
        }

        Future<RecordMetadata> send(String topic, String value) {
            return producer.send(new ProducerRecord<>(topic, value, value), (place, error) -> {
                if (error == null) {
                    log("acknowledged", topic + " " + place.partition() + " " + place.offset() + " " + value);
                }
            });
        }

        void end(boolean commits) {
            if (commits) {
                log("committing", "");
                producer.commitTransaction();
                log("committed", "");
            } else {
                producer.abortTransaction();
                log("aborted", "");
            }
        }

        void log(String event, String record) {
            told.print(System.currentTimeMillis() + " " + event + " " + transaction + " " + record + "\n");
        }

        @Override
        public void close() {
            producer.close(Duration.ZERO);
        }
    }

    static void sell() throws Exception {
        try (var writer = new Writer("shop", TRANSACTION_TIMEOUT_MS)) {
            while (true) {
                if (isShopOpen) {
                    writer.begin();
                    for (String topic : List.of("orders", "ledger", "orders", "ledger")) {
                        writer.send(topic);
                        Thread.sleep(chance.nextInt(800));
                    }
                    writer.end(chance.nextInt(7) != 0);
                }
                advance("shop");
                Thread.sleep(1000);
            }
        }
    }

    static void measure() throws Exception {
        try (var writer = new Writer()) {
            while (true) {
                writer.send("events").get();
                advance("sensor");
                Thread.sleep(2000);
            }
        }
    }

    /** Copies ledger to invoices. It aborts some transactions, and then writes the same records again. */
    static void relay() throws Exception {
        try (var writer = new Writer("invoicer", TRANSACTION_TIMEOUT_MS);
             var consumer = openConsumer(Map.of("group.id", "invoicer", "fetch.max.wait.ms", 3000))) {
            consumer.subscribe(List.of("ledger"));
            while (true) {
                var input = consumer.poll(Duration.ofSeconds(3));
                boolean isDone = input.isEmpty();
                while (!isDone) {
                    var next = new HashMap<TopicPartition, OffsetAndMetadata>();
                    writer.begin();
                    for (var record : input) {
                        writer.send("invoices", record.value());
                        var partition = new TopicPartition(record.topic(), record.partition());
                        next.put(partition, new OffsetAndMetadata(record.offset() + 1));
                    }
                    writer.producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
                    Thread.sleep(chance.nextInt(1500));
                    isDone = chance.nextInt(10) != 0;
                    writer.end(isDone);
                    advance("invoicer");
                }
                Thread.sleep(2000);
            }
        }
    }

    static void archive() throws Exception {
        try (var consumer = openConsumer(Map.of("group.id", "archiver", "fetch.max.wait.ms", 3000))) {
            consumer.subscribe(List.of("events"));
            while (true) {
                if (!consumer.poll(Duration.ofSeconds(3)).isEmpty()) {
                    consumer.commitSync();
                    advance("archiver");
                }
                Thread.sleep(3000);
            }
        }
    }

    /** Counts the orders by a new key, through a repartition topic. Each order gives one output, ORDER=COUNT. */
    static void count() throws Exception {
        var topology = new StreamsBuilder();
        topology.<String, String>stream("orders")
            .groupBy((key, order) -> order.substring(order.length() - 1), Grouped.as("digit"))
            .aggregate(
                () -> "=0",
                (digit, order, last) -> order + "=" + (Integer.parseInt(last.split("=")[1]) + 1),
                Materialized.<String, String>as(Stores.inMemoryKeyValueStore("totals")).withCachingDisabled())
            .toStream()
            .peek((digit, total) -> advance("counter"))
            .to("counts");
        Properties settings = configure(Map.of(
            "application.id", "counter",
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            "state.dir", "state",
            "commit.interval.ms", 3000,
            "poll.ms", 1000,
            "producer.transaction.timeout.ms", TRANSACTION_TIMEOUT_MS,
            "main.consumer.session.timeout.ms", 12_000,
            "main.consumer.fetch.max.wait.ms", 3000));
        var failed = new CountDownLatch(1);
        try (var streams = new KafkaStreams(topology.build(), settings)) {
            streams.setUncaughtExceptionHandler(error -> {
                failed.countDown();
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            failed.await();
        }
    }

    /** Returns as JSON what a new read_committed consumer gets from each partition of some topics. */
    static String readCommitted(String topics) {
        try (var consumer = openConsumer(Map.of("fetch.max.wait.ms", 200))) {
            var values = new HashMap<TopicPartition, StringJoiner>();
            for (String topic : topics.split(",")) {
                for (var partition : consumer.partitionsFor(topic)) {
                    values.put(new TopicPartition(topic, partition.partition()), new StringJoiner(",", "[", "]"));
                }
            }
            consumer.assign(values.keySet());
            var ends = consumer.endOffsets(values.keySet());
            while (ends.keySet().stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                for (var record : consumer.poll(Duration.ofMillis(300))) {
                    values.get(new TopicPartition(record.topic(), record.partition()))
                        .add("[%d,\"%s\"]".formatted(record.offset(), record.value()));
                }
            }
            var starts = consumer.beginningOffsets(values.keySet());
            var answer = new StringJoiner(",", "[", "]");
            values.forEach((partition, records) -> answer.add(
                "{\"topic\":\"%s\",\"partition\":%d,\"start\":%d,\"stable_end\":%d,\"records\":%s}".formatted(
                    partition.topic(), partition.partition(), starts.get(partition), ends.get(partition), records)));
            return answer.toString();
        }
    }
}
