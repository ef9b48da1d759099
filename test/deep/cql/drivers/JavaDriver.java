import com.datastax.oss.driver.api.core.*;
import com.datastax.oss.driver.api.core.config.*;
import com.datastax.oss.driver.api.core.cql.*;
import com.datastax.oss.driver.api.core.data.*;
import com.datastax.oss.driver.api.core.metadata.*;
import com.datastax.oss.driver.api.core.metadata.schema.*;
import com.datastax.oss.driver.api.core.metadata.token.*;
import com.datastax.oss.driver.api.core.servererrors.*;
import com.datastax.oss.driver.api.core.ssl.ProgrammaticSslEngineFactory;
import com.datastax.oss.driver.api.core.type.*;
import com.datastax.oss.driver.api.core.uuid.Uuids;
import java.io.FileInputStream;
import java.math.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.BooleanSupplier;
import javax.net.ssl.*;

/** The steps of ../drivers.js with Java's driver, and much of the driver's other work. */
public class JavaDriver {
  static final int VERSION_MAX = Integer.parseInt(System.getenv("VERSION_MAX"));
  static String[] arguments;
  static CqlSession session;

  public static void main(String[] given) {
    arguments = given;
    try {
      run();
    } catch (Throwable error) {
      error.printStackTrace();
      // The driver's threads would keep the process alive.
      System.exit(1);
    }
  }

  static void run() throws Exception {
    for (int version = 3; version <= VERSION_MAX; version++) {
      checkFraming(version, "none");
      checkFraming(version, "lz4");
      if (version < 5) checkFraming(version, "snappy");
    }
    session = builder().build();
    if (VERSION_MAX == 5) checkKeyspaceAndTime();
    checkNodes();
    checkSchemaEvents();
    checkTypes();
    checkPagesAndBatches();
    checkTokenRanges();
    for (int key = 0; key < 60; key++) {
      System.out.println("route " + key + " " + write("spread", key));
    }
    endStep("a login with TLS");

    PreparedStatement select = session.prepare("SELECT value FROM safe.keys WHERE key = ?");
    for (int key = 4000; key < 4060; key++) {
      write("safe", key);
      equal("java", session.execute(select.bind(key)).one().getString(0));
    }
    until(() -> countUp() == 2);
    equal(true, agrees("CREATE TABLE safe.late (id int PRIMARY KEY)"));
    endStep("writes, reads and a new table while a node is killed");

    until(() -> countUp() == 3 && write("safe", 4000).equals("127.0.0.3"));
    until(session::checkSchemaAgreement);
    session.execute(SimpleStatement.newInstance("SELECT * FROM safe.late")
        .setConsistencyLevel(ConsistencyLevel.ALL));
    endStep("the restarted node is used again");
  }

  static CqlSessionBuilder builder() throws Exception {
    return builder(DriverConfigLoader.programmaticBuilder());
  }

  static CqlSessionBuilder builder(ProgrammaticDriverConfigLoaderBuilder config) throws Exception {
    KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
    trusted.load(null, null);
    CertificateFactory certificates = CertificateFactory.getInstance("X.509");
    FileInputStream ca = new FileInputStream(arguments[1]);
    trusted.setCertificateEntry("ca", certificates.generateCertificate(ca));
    TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(trusted);
    SSLContext tls = SSLContext.getInstance("TLS");
    tls.init(null, trust.getTrustManagers(), null);
    Duration patience = Duration.ofSeconds(60);
    return CqlSession.builder()
        .addContactPoint(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])))
        .withLocalDatacenter("dc1")
        .withAuthCredentials("app", System.getenv("PASSWORD"))
        .withSslEngineFactory(new ProgrammaticSslEngineFactory(tls))
        .withConfigLoader(config
            .withInt(DefaultDriverOption.NETTY_IO_SHUTDOWN_QUIET_PERIOD, 0)
            .withInt(DefaultDriverOption.NETTY_ADMIN_SHUTDOWN_QUIET_PERIOD, 0)
            .withString(DefaultDriverOption.REQUEST_CONSISTENCY, "QUORUM")
            .withBoolean(DefaultDriverOption.REQUEST_DEFAULT_IDEMPOTENCE, true)
            .withDuration(DefaultDriverOption.METADATA_SCHEMA_WINDOW, Duration.ofMillis(50))
            .withDuration(DefaultDriverOption.REQUEST_TIMEOUT, patience)
            .withDuration(DefaultDriverOption.CONNECTION_INIT_QUERY_TIMEOUT, patience)
            .withDuration(DefaultDriverOption.CONTROL_CONNECTION_TIMEOUT, patience)
            .withDuration(DefaultDriverOption.METADATA_SCHEMA_REQUEST_TIMEOUT, patience)
            .build());
  }

  static void checkFraming(int version, String compression) throws Exception {
    ProgrammaticDriverConfigLoaderBuilder config = DriverConfigLoader.programmaticBuilder()
        .withString(DefaultDriverOption.PROTOCOL_COMPRESSION, compression);
    // With Snappy, the driver must step down to version 4 by itself.
    if (version != 4 || !compression.equals("snappy")) {
      config.withString(DefaultDriverOption.PROTOCOL_VERSION, "V" + version);
    }
    try (CqlSession own = builder(config).build()) {
      equal(version, own.getContext().getProtocolVersion().getCode());
      PreparedStatement insert = own.prepare("INSERT INTO safe.keys (key, value) VALUES (?, ?)");
      PreparedStatement select = own.prepare("SELECT value FROM safe.keys WHERE key = ?");
      List<CompletionStage<Boolean>> checks = new ArrayList<>();
      for (String line : Files.readAllLines(Path.of("values.txt"))) {
        int key = 9000 + checks.size();
        String value = "java" + version + compression + line;
        checks.add(own.executeAsync(insert.bind(key, value))
            .thenCompose(written -> own.executeAsync(select.bind(key)))
            .thenApply(found -> value.equals(found.one().getString(0))));
      }
      for (CompletionStage<Boolean> check : checks) equal(true, check.toCompletableFuture().get());
    }
    System.out.println("passed: version " + version + ", compression " + compression);
  }

  static void checkKeyspaceAndTime() {
    int now = (int) Instant.now().getEpochSecond() + 1_000;
    String update = "UPDATE keys USING TTL 60 SET value = 'brief' WHERE key = 8000";
    session.execute(SimpleStatement.newInstance(update).setKeyspace("safe").setNowInSeconds(now));
    String text = "SELECT ttl(value) FROM keys WHERE key = 8000";
    BoundStatement select =
        session.prepare(SimpleStatement.newInstance(text).setKeyspace("safe")).bind();
    equal(1, session.execute(select.setNowInSeconds(now + 59)).one().getInt(0));
    equal(null, session.execute(select.setNowInSeconds(now + 60)).one());
    System.out.println("passed: a statement's own keyspace and time");
  }

  static void checkNodes() throws Exception {
    equal(VERSION_MAX, session.getContext().getProtocolVersion().getCode());
    until(() -> countUp() == 3);
    Set<UUID> ids = new HashSet<>();
    for (Node node : session.getMetadata().getNodes().values()) {
      equal(List.of("dc1", "rack1"), List.of(node.getDatacenter(), node.getRack()));
      ids.add(node.getHostId());
    }
    equal(3, ids.size());
    System.out.println("passed: the protocol's version, and the nodes");
  }

  /** A second session learns of the first one's changes only by events. */
  static void checkSchemaEvents() throws Exception {
    BlockingQueue<String> events = new LinkedBlockingQueue<>();
    SchemaChangeListener listener = new SchemaChangeListenerBase() {
      public void onTableCreated(TableMetadata table) { events.add("created " + table.getName()); }
      public void onTableDropped(TableMetadata table) { events.add("dropped " + table.getName()); }
      public void onTableUpdated(TableMetadata table, TableMetadata old) {
        events.add("columns " + table.getColumns().size());
      }
      public void onUserDefinedTypeCreated(UserDefinedType type) {
        events.add("type " + type.getName());
      }
    };
    try (CqlSession other = builder().withSchemaChangeListener(listener).build()) {
      for (String[] change : new String[][] {
        {"CREATE TYPE safe.place (city text, zip int)", "type place"},
        {"CREATE TABLE safe.brief (a int, b text, c int, s int STATIC, PRIMARY KEY ((a, b), c)) "
            + "WITH CLUSTERING ORDER BY (c DESC) AND default_time_to_live = 60", "created brief"},
        {"ALTER TABLE safe.brief ADD d map<text, frozen<place>>", "columns 5"},
      }) {
        equal(true, agrees(change[0]));
        equal(change[1], events.poll(60, TimeUnit.SECONDS));
      }
      TableMetadata table = other.getMetadata().getKeyspace("safe").get().getTable("brief").get();
      equal(2, table.getPartitionKey().size());
      equal(List.of(ClusteringOrder.DESC), List.copyOf(table.getClusteringColumns().values()));
      equal(true, table.getColumn("s").get().isStatic());
      equal(60, table.getOptions().get(CqlIdentifier.fromCql("default_time_to_live")));
      session.execute("DROP TABLE safe.brief");
      equal("dropped brief", events.poll(60, TimeUnit.SECONDS));
      // Tools copy schemas by the statements that the driver makes of its metadata.
      session.execute(table.describe(true));
      equal(table.getColumns(),
          session.getMetadata().getKeyspace("safe").get().getTable("brief").get().getColumns());
    }
    System.out.println("passed: metadata, schema agreement and events");
  }

  static void checkTypes() throws Exception {
    UserDefinedType place =
        session.getMetadata().getKeyspace("safe").get().getUserDefinedType("place").get();
    Object[][] columns = {
      {"ascii", "a"}, {"bigint", Long.MIN_VALUE}, {"blob", ByteBuffer.wrap(new byte[] {0, -1})},
      {"boolean", true}, {"date", LocalDate.of(1900, 2, 28)}, {"decimal", new BigDecimal("-1.500")},
      {"double", -0.0}, {"duration", CqlDuration.from("1mo2d3ns")}, {"float", Float.NaN},
      {"inet", InetAddress.getByName("::1")}, {"int", -1}, {"smallint", (short) -2},
      {"text", "\u00e4\ud83d\ude00"}, {"time", LocalTime.MAX},
      {"timestamp", Instant.ofEpochMilli(-1)}, {"timeuuid", Uuids.startOf(1_000)},
      {"tinyint", (byte) -3}, {"uuid", UUID.randomUUID()},
      {"varint", BigInteger.TEN.pow(40).negate()}, {"list<int>", List.of(2, 1, 2)},
      {"set<text>", Set.of("b", "a")}, {"map<int, frozen<list<text>>>", Map.of(1, List.of("x"))},
      {"tuple<int, text>", DataTypes.tupleOf(DataTypes.INT, DataTypes.TEXT).newValue(1, "t")},
      {"frozen<place>", place.newValue("Oslo", 150)}, {"place", place.newValue("Rome")},
    };
    StringBuilder definitions = new StringBuilder(), names = new StringBuilder();
    Object[] values = new Object[columns.length];
    for (int i = 0; i < columns.length; i++) {
      definitions.append(", c" + i + " " + columns[i][0]);
      names.append(", c" + i);
      values[i] = columns[i][1];
    }
    session.execute("CREATE TABLE safe.types (id int PRIMARY KEY" + definitions + ")");
    String insert =
        "INSERT INTO safe.types (id" + names + ") VALUES (%d" + ", ?".repeat(values.length) + ")";
    session.execute(session.prepare(insert.formatted(1)).bind(values));
    session.execute(insert.formatted(2), values);
    // Values that are not set must leave the row as it is.
    session.execute(session.prepare(insert.formatted(1)).bind());
    PreparedStatement select = session.prepare("SELECT * FROM safe.types WHERE id = :id");
    for (int id : new int[] {1, 2}) {
      Row row = session.execute(select.bind().setInt("id", id)).one();
      for (int i = 0; i < values.length; i++) equal(values[i], row.getObject("c" + i));
    }
    session.execute("ALTER TABLE safe.types ADD added int");
    session.execute("UPDATE safe.types SET added = 7 WHERE id = 1");
    Row altered = session.execute(select.bind(1)).one();
    equal(List.of(7, "a"), List.of(altered.getInt("added"), altered.getString("c0")));
    System.out.println("passed: all types, and a prepared SELECT * after ALTER TABLE");
  }

  static void checkPagesAndBatches() {
    session.execute("CREATE TABLE safe.pages (p int, c int, PRIMARY KEY (p, c))");
    session.execute("CREATE TABLE safe.counts (p int PRIMARY KEY, n counter)");
    PreparedStatement insert = session.prepare("INSERT INTO safe.pages (p, c) VALUES (?, ?)");
    for (BatchType type : List.of(BatchType.LOGGED, BatchType.UNLOGGED)) {
      BatchStatementBuilder batch = BatchStatement.builder(type);
      for (int i = 0; i < 50; i++) {
        batch.addStatement(insert.bind(i % 2, type == BatchType.LOGGED ? i : 50 + i));
      }
      session.execute(batch.build());
    }
    SimpleStatement select =
        SimpleStatement.newInstance("SELECT c FROM safe.pages WHERE p = 0").setPageSize(7);
    ResultSet pages = session.execute(select);
    ByteBuffer state = pages.getExecutionInfo().getPagingState();
    int next = 0;
    for (Row row : pages) equal(2 * next++, row.getInt(0));
    equal(List.of(50, 8), List.of(next, pages.getExecutionInfos().size()));
    for (Node node : session.getMetadata().getNodes().values()) {
      equal(14, session.execute(select.setPagingState(state).setNode(node)).one().getInt(0));
    }
    SimpleStatement add =
        SimpleStatement.newInstance("UPDATE safe.counts SET n = n + 2 WHERE p = 1");
    session.execute(BatchStatement.newInstance(BatchType.COUNTER, add, add));
    equal(4L, session.execute("SELECT n FROM safe.counts WHERE p = 1").one().getLong(0));
    String once = "INSERT INTO safe.pages (p, c) VALUES (9, 9) IF NOT EXISTS";
    PreparedStatement condition = session.prepare(once);
    equal(true, session.execute(condition.bind()).wasApplied());
    equal(9, session.execute(condition.bind()).one().getInt("c"));
    try {
      session.execute("CREATE TABLE safe.pages (p int PRIMARY KEY)");
      throw new AssertionError("the table was created twice");
    } catch (AlreadyExistsException expected) {
      System.out.println("passed: pages, batches, counters and conditions");
    }
  }

  /** Spark and DSBulk read a table by the ranges of the driver's ring. */
  static void checkTokenRanges() {
    TokenMap ring = session.getMetadata().getTokenMap().get();
    for (int key = 0; key < 60; key++) {
      write("spread", key);
      ByteBuffer bytes = ByteBuffer.allocate(4).putInt(0, key);
      Row row = session.execute("SELECT token(key) FROM spread.keys WHERE key = " + key).one();
      equal(ring.newToken(bytes), row.getToken(0));
      equal(1, ring.getReplicas("spread", bytes).size());
      equal(3, ring.getReplicas("safe", bytes).size());
    }
    PreparedStatement count = session.prepare(
        "SELECT count(*) FROM spread.keys WHERE token(key) > ? AND token(key) <= ?");
    List<TokenRange> ranges = List.copyOf(ring.getTokenRanges());
    long total = 0;
    for (int part = 0; part < 3; part++) {
      TokenRange range = ring.newTokenRange(ranges.get(part * ranges.size() / 3).getStart(),
          ranges.get((part + 1) % 3 * ranges.size() / 3).getStart());
      for (TokenRange each : range.unwrap()) {
        BoundStatement bound = count.bind().setToken(0, each.getStart()).setToken(1, each.getEnd());
        total += session.execute(bound).one().getLong(0);
      }
    }
    equal(60L, total);
    System.out.println("passed: tokens, replicas and token ranges");
  }

  /** Returns the address of the node that has served the write. */
  static String write(String keyspace, int key) {
    String text = "INSERT INTO " + keyspace + ".keys (key, value) VALUES (?, 'java')";
    ResultSet result = session.execute(session.prepare(text).bind(key));
    Node node = result.getExecutionInfo().getCoordinator();
    return ((InetSocketAddress) node.getEndPoint().resolve()).getAddress().getHostAddress();
  }

  static boolean agrees(String change) {
    return session.execute(change).getExecutionInfo().isSchemaInAgreement();
  }

  static long countUp() {
    Collection<Node> nodes = session.getMetadata().getNodes().values();
    return nodes.stream().filter(node -> node.getState() == NodeState.UP).count();
  }

  /** Waits without a limit, since ../drivers.js has one for each step. */
  static void until(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) Thread.sleep(50);
  }

  static void equal(Object expected, Object found) {
    if (!Objects.equals(expected, found)) throw new AssertionError(found + " is not " + expected);
  }

  static void endStep(String what) throws Exception {
    System.out.println("passed: " + what + "\nwaiting");
    if (System.in.read() < 0) System.exit(0);
  }
}
