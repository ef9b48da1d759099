import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.LinkedHashSet;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.exceptions.JedisException;

/** Jedis as a Sentinel client. Arguments and output: see ../sentinel.test.ts. */
public class JedisClient {
  public static void main(String[] args) throws Exception {
    var nodes = new LinkedHashSet<HostAndPort>();
    for (var address : args[0].split(",")) nodes.add(HostAndPort.from(address));
    var config = DefaultJedisClientConfig.builder();
    if (args.length > 1) {
      config.user(args[1]).password(args[2]);
      config.ssl(true).sslSocketFactory(trusting(args[3]).getSocketFactory());
    }
    var pool = new JedisSentinelPool("mymaster", nodes, config.build(), config.build());
    while (true) {
      var started = String.valueOf(System.currentTimeMillis());
      try (var jedis = pool.getResource()) {
        jedis.set("java", started);
        if (started.equals(jedis.get("java"))) {
          System.out.println("served Jedis " + started + " " + System.currentTimeMillis());
        }
      } catch (JedisException error) {
        System.err.println("Jedis " + error);
      }
      Thread.sleep(100);
    }
  }

  static SSLContext trusting(String caFile) throws Exception {
    var store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null);
    var certificates = CertificateFactory.getInstance("X.509");
    store.setCertificateEntry("ca", certificates.generateCertificate(new FileInputStream(caFile)));
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    var context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    return context;
  }
}
