import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import java.util.function.*;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.state.Stores;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.*;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.util.backoff.FixedBackOff;

/** One instance of the applications on Spring Kafka and Kafka Streams. record.py describes them. */
public class Designs {
    static String address, instance;
    static PrintStream log;
    static final List<Runnable> stops = new ArrayList<>();

    record Input(int partition, long offset, int number) {
        String id() { return partition + ":" + offset; }
        boolean isPoison() { return partition == 0 && number % 50 == 37; }
    }

    static Input receive(String group, int partition, long offset, String value) {
        log.println(group + " received " + partition + ":" + offset);
        return new Input(partition, offset, Integer.parseInt(value));
    }

    static void failOnce(String group, Input input) {
        if (input.isPoison() && new File("failed-" + group + input.id()).mkdir()) throw new IllegalStateException();
    }

    static void spring(String group, boolean isBatch, BiConsumer<KafkaTemplate<String, String>, List<Input>> work) {
        var producers = new DefaultKafkaProducerFactory<>(
            Map.of("bootstrap.servers", address, "transaction.timeout.ms", 15000), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix("tx" + Math.abs(group.hashCode()) + instance.charAt(0) + "-");
        var template = new KafkaTemplate<>(producers);
        var consumers = new DefaultKafkaConsumerFactory<>(
            Map.of("bootstrap.servers", address, "group.id", group, "auto.offset.reset", "earliest", "max.poll.records", 8,
                "session.timeout.ms", 8000, "heartbeat.interval.ms", 1500,
                "isolation.level", group.equals("customs") ? "read_uncommitted" : "read_committed"),
            new StringDeserializer(), new StringDeserializer());
        Function<ConsumerRecord<String, String>, Input> read = r -> receive(group, r.partition(), r.offset(), r.value());
        var settings = new ContainerProperties(group + "-in");
        settings.setMessageListener(isBatch
            ? (BatchMessageListener<String, String>) all -> work.accept(template, all.stream().map(read).toList())
            : (MessageListener<String, String>) r -> work.accept(template, List.of(read.apply(r))));
        if (!Set.of("postage", "search").contains(group))
            settings.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        var container = new KafkaMessageListenerContainer<>(consumers, settings);
        container.setAfterRollbackProcessor(new DefaultAfterRollbackProcessor<>(null, new FixedBackOff(0, 1), template, true));
        container.start();
        stops.add(container::stop);
    }

    static void send(KafkaOperations<String, String> template, String topic, Input input, int count) {
        for (int part = 0; part < count; part++) template.send(topic, input.partition, "k", input.id() + "/" + part);
    }

    static void streams(String group, Function<KStream<String, Input>, KStream<String, String>> work) {
        var builder = new StreamsBuilder();
        work.apply(builder.<String, String>stream(group + "-in").processValues(() -> new ContextualFixedKeyProcessor<String, String, Input>() {
            public void process(FixedKeyRecord<String, String> r) {
                var place = context().recordMetadata().orElseThrow();
                context().forward(r.withValue(receive(group, place.partition(), place.offset(), r.value())));
            }
        })).to(group + "-out");
        var settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", address, "application.id", group, "processing.guarantee", "exactly_once_v2",
            "state.dir", "state-" + instance.charAt(0), "commit.interval.ms", 1500, "session.timeout.ms", 8000,
            "heartbeat.interval.ms", 1500, "poll.ms", 500,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        if (group.equals("grading")) settings.put("processing.exception.handler", LogAndContinueProcessingExceptionHandler.class);
        var streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
        stops.add(() -> streams.close(Duration.ofSeconds(15)));
    }

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        instance = arguments[1];
        log = new PrintStream(new FileOutputStream("java-" + instance + ".received"), true);
        spring("picking", true, (t, all) -> all.forEach(i -> { send(t, "picking-out", i, 3); failOnce("picking", i); }));
        spring("sorting", true, (t, all) -> all.forEach(i -> {
            failOnce("sorting", i);
            if (i.number % 41 == 20) log.println("sorting dropped " + i.id());
            else send(t, i.number % 3 == 0 ? "sorting-side" : "sorting-out", i, 1);
        }));
        spring("weighing", true, (t, all) -> all.stream().takeWhile(i -> !i.isPoison()).forEach(i -> send(t, "weighing-out", i, 1)));
        spring("insuring", false, (t, all) -> all.forEach(i -> {
            send(t, "insuring-out", i, 2);
            if (i.isPoison()) { t.flush(); throw new IllegalStateException(); }
        }));
        spring("customs", true, (t, all) -> all.forEach(i -> send(t, "customs-out", i, 2)));
        spring("postage", true, (t, all) -> {
            t.executeInTransaction(inside -> { all.forEach(i -> send(inside, "postage-out", i, 2)); return null; });
            while (new File("freeze-" + instance).exists()) LockSupport.parkNanos(1_000_000_000);
        });
        spring("search", false, (t, all) -> failOnce("search", all.get(0)));
        streams("splitting", s -> s.flatMapValues(i -> List.of(i.id() + "/0", i.id() + "/1", i.id() + "/2").subList(0, 1 + i.number * i.number % 7 % 3)));
        streams("enriching", s -> s.peek((key, i) -> failOnce("enriching", i)).mapValues(Input::id));
        streams("latest", s -> s.mapValues(Input::id).groupByKey().reduce((old, next) -> next, Materialized.as(Stores.inMemoryKeyValueStore("last"))).toStream());
        streams("grading", s -> s.mapValues(i -> { if (i.isPoison()) throw new IllegalStateException(); return i.id(); }));
        if (!instance.equals("b")) streams("tracking", s -> s.mapValues(Input::id));
        new File("started-" + instance).mkdir();
        while (!new File("stop-" + instance).exists()) Thread.sleep(300);
        var threads = stops.stream().map(Thread::new).toList();
        threads.forEach(Thread::start);
        for (var thread : threads) thread.join();
        System.exit(0);
    }
}
