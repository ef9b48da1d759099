import static org.apache.tinkerpop.gremlin.process.traversal.dsl.graph.__.in;
import static org.apache.tinkerpop.gremlin.process.traversal.dsl.graph.__.out;

import java.util.List;
import org.apache.tinkerpop.gremlin.process.traversal.P;
import org.apache.tinkerpop.gremlin.structure.Vertex;
import org.janusgraph.core.JanusGraph;
import org.janusgraph.core.JanusGraphFactory;
import org.janusgraph.example.GraphOfTheGodsFactory;

/** Loads and traverses the Graph of the Gods, and a binary tree of numbered vertices. */
public class Graphs {
  static final int VERTICES = 3000;
  static final int PER_TRANSACTION = 100;

  public static void main(String[] args) {
    try {
      withDefaults();
      withThreeReplicas();
      System.exit(0);
    } catch (Throwable error) {
      // JanusGraph's threads would keep the program running.
      error.printStackTrace();
      System.exit(1);
    }
  }

  static JanusGraphFactory.Builder defaults() {
    return JanusGraphFactory.build().set("storage.backend", "cql");
  }

  /** The default is one replica, so the graph is whole only after the killed node is back. */
  static void withDefaults() throws Exception {
    JanusGraph graph = defaults().open();
    create(graph);
    grow(graph, 1, VERTICES);
    check(graph, "default settings");
    ask("kill");
    ask("start");
    check(graph, "default settings, after a node was killed and started");
    JanusGraphFactory.drop(graph);
  }

  static void withThreeReplicas() throws Exception {
    // The default limit counts dead nodes, and so can exceed the driver's 1,024 calls per node.
    var settings = defaults().set("storage.cql.back-pressure-limit", 1024);
    JanusGraph graph = settings.set("storage.cql.replication-factor", 3).open();
    create(graph);
    grow(graph, 1, VERTICES / 2);
    // The node dies while the load goes on.
    System.out.println("kill");
    grow(graph, VERTICES / 2 + 1, VERTICES);
    System.in.read();
    check(graph, "three replicas, with a node killed during the load");
    graph.close();
    ask("start");
    graph = defaults().open();
    check(graph, "three replicas, opened again");
    graph.traversal().V().has("number", 2).drop().iterate();
    graph.tx().commit();
    expect(List.of(3), graph.traversal().V().has("number", 1).out().values("number").toList());
    graph.close();
  }

  static void create(JanusGraph graph) {
    // A mixed index would need a search engine.
    GraphOfTheGodsFactory.loadWithoutMixedIndex(graph, true);
    var schema = graph.openManagement();
    var number = schema.makePropertyKey("number").dataType(Integer.class).make();
    schema.buildIndex("byNumber", Vertex.class).addKey(number).buildCompositeIndex();
    schema.makeEdgeLabel("child").make();
    schema.commit();
  }

  static void grow(JanusGraph graph, int first, int last) {
    for (int number = first; number <= last; number++) {
      Vertex child = graph.addVertex("number", number);
      if (number > 1) graph.traversal().V().has("number", number / 2).next().addEdge("child", child);
      if (number % PER_TRANSACTION == 0) graph.tx().commit();
    }
  }

  static void check(JanusGraph graph, String title) {
    var g = graph.traversal();
    Vertex hercules = g.V().has("name", "saturn").repeat(in("father")).times(2).next();
    expect("hercules", hercules.value("name"));
    var battles = g.V(hercules).outE("battled").has("time", P.gt(1));
    expect(List.of("cerberus", "hydra"), battles.inV().values("name").order().toList());
    var below = g.V().has("number", 1).emit().repeat(out("child")).values("number");
    expect(VERTICES * (VERTICES + 1) / 2, below.sum().next().intValue());
    expect(12L + VERTICES, g.V().count().next());
    expect(17L + VERTICES - 1, g.E().count().next());
    // The next check must not read from this transaction's cache.
    graph.tx().rollback();
    System.out.println("passed: JanusGraph " + JanusGraph.version() + ": " + title);
  }

  static void expect(Object expected, Object actual) {
    if (!expected.equals(actual)) throw new AssertionError(actual + " instead of " + expected);
  }

  static void ask(String action) throws Exception {
    System.out.println(action);
    System.in.read();
  }
}
