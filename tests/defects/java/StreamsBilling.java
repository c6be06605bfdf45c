import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.api.*;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;
import org.rocksdb.Options;

/**
 * Writes an invoice for each order, under exactly_once_v2. An order with the value "commit" asks for a commit.
 *
 * <p>Arguments: a mode, and settings as NAME=VALUE. The mode "copy" does nothing else, and "remind" adds a
 * punctuator. With "count", an invoice holds the number of orders of its key so far.
 * With "repartition", the orders first pass through a repartition topic.
 * Each line of input is a command of main, and is answered when it is done.
 */
public class StreamsBilling {
    static final Queue<String> reminders = new ConcurrentLinkedQueue<>();

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.put("application.id", "billing");
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("rocksdb.config.setter", SmallWriteBuffer.class);
        settings.put("session.timeout.ms", "6000");
        settings.put("heartbeat.interval.ms", "500");
        for (String setting : Arrays.copyOfRange(args, 1, args.length)) {
            String[] parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        String mode = args[0];
        ProcessorSupplier<String, String, String, String> billing = () -> new Billing(mode);
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> orders = builder.stream("orders");
        if (mode.equals("repartition")) {
            orders = orders.repartition(Repartitioned.as("orders"));
        }
        orders.process(billing, Named.as("billing")).to("invoices");
        Topology topology = builder.build();
        if (mode.equals("count")) {
            topology.addStateStore(
                Stores.keyValueStoreBuilder(Stores.persistentKeyValueStore("counts"), Serdes.String(), Serdes.Long()),
                "billing");
        }
        KafkaStreams streams = new KafkaStreams(topology, settings);
        streams.start();
        Scanner commands = new Scanner(System.in);
        while (commands.hasNextLine()) {
            List<String> words = List.of(commands.nextLine().split(" "));
            switch (words.get(0)) {
                case "add-thread" -> {
                    streams.addStreamThread();
                    while (streams.metadataForLocalThreads().stream().anyMatch(row -> row.activeTasks().isEmpty())) {
                        Thread.sleep(100);
                    }
                }
                case "remind" -> {
                    reminders.addAll(words.subList(1, words.size()));
                    while (!reminders.isEmpty()) {
                        Thread.sleep(100);
                    }
                }
                case "close" -> streams.close();
                default -> throw new IllegalArgumentException(words.get(0));
            }
            System.out.println(streams.state());
        }
    }

    static class Billing implements Processor<String, String, String, String> {
        final String mode;
        ProcessorContext<String, String> context;

        Billing(String mode) {
            this.mode = mode;
        }

        @Override
        public void init(ProcessorContext<String, String> context) {
            this.context = context;
            if (mode.equals("remind")) {
                context.schedule(Duration.ofMillis(200), PunctuationType.WALL_CLOCK_TIME, this::forwardReminders);
            }
        }

        void forwardReminders(long now) {
            while (!reminders.isEmpty()) {
                context.forward(new Record<>(reminders.peek(), "reminder", now));
                reminders.remove();
            }
        }

        @Override
        public void process(Record<String, String> order) {
            if (mode.equals("count")) {
                KeyValueStore<String, Long> counts = context.getStateStore("counts");
                long count = Objects.requireNonNullElse(counts.get(order.key()), 0L) + 1;
                counts.put(order.key(), count);
                context.forward(order.withValue(Long.toString(count)));
            } else {
                context.forward(order);
            }
            if (order.value().equals("commit")) {
                context.commit();
            }
        }
    }

    /** Makes RocksDB write to its files in the middle of a small transaction, as it does in a large one. */
    public static class SmallWriteBuffer implements RocksDBConfigSetter {
        @Override
        public void setConfig(String store, Options options, Map<String, Object> settings) {
            options.setWriteBufferSize(64 * 1024);
        }

        @Override
        public void close(String store, Options options) {}
    }
}
