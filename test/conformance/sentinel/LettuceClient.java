import io.lettuce.core.ClientOptions;
import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisCommandTimeoutException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.io.File;
import java.time.Duration;
import java.util.function.Supplier;

/** Lettuce as a Sentinel client. Arguments and output: see ../sentinel.test.ts. */
public class LettuceClient {
  public static void main(String[] args) {
    var builder = configured(RedisURI.builder(), args).withSentinelMasterId("mymaster");
    for (var address : args[0].split(",")) {
      var parts = address.split(":");
      var sentinel = RedisURI.Builder.redis(parts[0], Integer.parseInt(parts[1]));
      builder.withSentinel(configured(sentinel, args).build());
    }
    var uri = builder.build();
    var client = RedisClient.create();
    if (args.length > 1) {
      var ssl = SslOptions.builder().trustManager(new File(args[3])).build();
      client.setOptions(ClientOptions.builder().sslOptions(ssl).build());
    }
    new Thread(() -> work("Lettuce", true, () -> client.connect(uri))).start();
    // Spring connects like this if `readFrom` is set. It subscribes on each Sentinel.
    work("MasterReplica", false, () -> {
      var connection = MasterReplica.connect(client, StringCodec.UTF8, uri);
      connection.setReadFrom(ReadFrom.MASTER_PREFERRED);
      return connection;
    });
  }

  static RedisURI.Builder configured(RedisURI.Builder builder, String[] args) {
    if (args.length > 1) builder.withAuthentication(args[1], args[2]).withSsl(true);
    return builder.withTimeout(Duration.ofSeconds(2));
  }

  /** @param closesOnTimeout A plain connection does not notice that its node hangs. */
  static void work(
      String name, boolean closesOnTimeout, Supplier<StatefulRedisConnection<String, String>> connect) {
    StatefulRedisConnection<String, String> connection = null;
    var key = name + ProcessHandle.current().pid();
    while (true) {
      var started = String.valueOf(System.currentTimeMillis());
      try {
        Thread.sleep(100);
        if (connection == null) connection = connect.get();
        connection.sync().set(key, started);
        if (started.equals(connection.sync().get(key))) {
          System.out.println("served " + name + " " + started + " " + System.currentTimeMillis());
        }
      } catch (Exception error) {
        System.err.println(name + " " + error);
        if (closesOnTimeout && error instanceof RedisCommandTimeoutException && connection != null) {
          connection.closeAsync();
          connection = null;
        }
      }
    }
  }
}
