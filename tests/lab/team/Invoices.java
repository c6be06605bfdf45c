import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;

/**
 * Copies shop-orders through a repartition topic, under exactly_once_v2. A faulty application drops awkward orders.
 *
 * <p>Arguments: the broker's address, and the application ids, which are also the names of the outputs.
 */
public class Invoices {
    public static void main(String[] args) {
        for (String name : Arrays.copyOfRange(args, 1, args.length)) {
            Properties settings = new Properties();
            settings.put("bootstrap.servers", args[0]);
            settings.put("application.id", name);
            settings.put("state.dir", "state");
            settings.put("processing.guarantee", "exactly_once_v2");
            settings.put("commit.interval.ms", "500");
            settings.put("transaction.timeout.ms", "120000");
            settings.put("repartition.purge.interval.ms", "2000");
            settings.put("default.key.serde", Serdes.StringSerde.class);
            settings.put("default.value.serde", Serdes.StringSerde.class);
            StreamsBuilder builder = new StreamsBuilder();
            builder.<String, String>stream("shop-orders")
                .repartition()
                .filterNot((key, value) -> name.endsWith("faulty") && value.equals("awkward"))
                .to(name);
            new KafkaStreams(builder.build(), settings).start();
        }
    }
}
