import java.net.HttpURLConnection;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.ByteWrapper;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.exception.RawCASConflictException;
import org.tikv.common.util.BackOffer;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.kvproto.Kvrpcpb.KvPair;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

/**
 * Checks the answers of Java's client from tikvx serve. Package clients describes the arguments and the output. The
 * client has no pessimistic transactions.
 */
public class Check {
  /** The client's default timeouts, 200 ms and a few seconds, are too short for a busy machine. */
  static final int RPC_TIMEOUT_MS = 3_000, CALL_TIMEOUT_MS = 40_000;

  static String control;
  /** Set in the second pass, in which inject has an effect. */
  static boolean faulty;
  static int checks;

  public static void main(String[] args) throws Exception {
    boolean raw = args[0].equals("raw");
    control = args[2];
    TiConfiguration conf = raw ? TiConfiguration.createRawDefault(args[1]) : TiConfiguration.createDefault(args[1]);
    conf.setTimeout(RPC_TIMEOUT_MS);
    conf.setGrpcHealthCheckTimeout(RPC_TIMEOUT_MS);
    conf.setRawKVReadTimeoutInMS(CALL_TIMEOUT_MS);
    conf.setRawKVWriteTimeoutInMS(CALL_TIMEOUT_MS);
    conf.setRawKVBatchReadTimeoutInMS(CALL_TIMEOUT_MS);
    conf.setRawKVBatchWriteTimeoutInMS(CALL_TIMEOUT_MS);
    conf.setEnableAtomicForCAS(true);
    try (TiSession session = TiSession.create(conf)) {
      for (boolean second : new boolean[] {false, true}) {
        faulty = second;
        post("reset", "");
        if (raw) {
          raw(session);
        } else {
          txn(session);
        }
      }
    }
    System.out.println("checks=" + checks);
  }

  static void check(String what, Object got, String want) {
    checks++;
    if (!String.valueOf(got).equals(want)) {
      System.out.printf("wrong: %s (faults: %b): got %s, want %s%n", what, faulty, got, want);
    }
  }

  /** Calls the control API. An error status throws an exception. */
  static void post(String path, String body) throws Exception {
    HttpURLConnection call = (HttpURLConnection) URI.create(control + "/api/" + path).toURL().openConnection();
    call.setDoOutput(true);
    call.getOutputStream().write(body.getBytes(StandardCharsets.UTF_8));
    call.getInputStream().close();
  }

  static void inject(String line) throws Exception {
    if (faulty) {
      post("script", "{\"line\": \"" + line + "\"}");
    }
  }

  static ByteString b(String text) {
    return ByteString.copyFromUtf8(text);
  }

  static List<ByteString> keys(String text) {
    return Arrays.stream(text.split(" ")).map(Check::b).collect(Collectors.toList());
  }

  static String text(Optional<ByteString> value) {
    return value.map(ByteString::toStringUtf8).orElse("missing");
  }

  /** Formats pairs as "a=1 b=2". */
  static String text(List<KvPair> pairs) {
    return pairs.stream()
        .map(p -> p.getKey().toStringUtf8() + "=" + p.getValue().toStringUtf8())
        .collect(Collectors.joining(" "));
  }

  static String sorted(List<KvPair> pairs) {
    return Arrays.stream(text(pairs).split(" ")).sorted().collect(Collectors.joining(" "));
  }

  static void raw(TiSession session) throws Exception {
    RawKVClient c = session.createRawClient();
    check("an empty cluster", text(c.scan(b("a"), b("z"))), "");
    inject("busy verb=RawPut");
    c.put(b("a"), b("1"));
    check("get", text(c.get(b("a"))), "1");
    check("get of a missing key", text(c.get(b("none"))), "missing");

    post("split", "{\"key\": \"c\"}");
    post("split", "{\"key\": \"e\"}");
    inject("transfer verb=RawBatchPut");
    c.batchPut(Map.of(b("b"), b("2"), b("c"), b("3"), b("d"), b("4"), b("e"), b("5"), b("f"), b("6")));
    inject("crash verb=RawGet");
    check("get from a store that may crash", text(c.get(b("d"))), "4");
    check("batch get", sorted(c.batchGet(keys("f none a c"))), "a=1 c=3 f=6");
    check("scan", text(c.scan(b("b"), b("f"))), "b=2 c=3 d=4 e=5");
    check("scan with a limit", text(c.scan(b("a"), 3)), "a=1 b=2 c=3");
    check("scan of keys", text(c.scan(b("e"), b("z"), true)), "e= f=");
    check("scan of a prefix", text(c.scanPrefix(b("c"))), "c=3");

    inject("lose-reply verb=RawDelete");
    c.delete(b("a"));
    c.batchDelete(keys("b none"));
    c.deleteRange(b("d"), b("f"));
    check("the keys after deletions", text(c.scan(b("a"), b("z"))), "c=3 f=6");

    c.put(b("hour"), b("v"), 3600);
    long ttl = c.getKeyTTL(b("hour")).get();
    check("a TTL", 3000 < ttl && ttl <= 3600, "true");
    check("no TTL", c.getKeyTTL(b("c")).get(), "0");
    check("the TTL of a missing key", c.getKeyTTL(b("none")).isPresent(), "false");

    check("put of a missing key", text(c.putIfAbsent(b("swap"), b("1"))), "missing");
    check("put of a key that exists", text(c.putIfAbsent(b("swap"), b("2"))), "1");
    c.compareAndSet(b("swap"), Optional.of(b("1")), b("3"));
    String found = "no conflict";
    try {
      c.compareAndSet(b("swap"), Optional.of(b("1")), b("4"));
    } catch (RawCASConflictException conflict) {
      found = text(conflict.getPrevValue());
    }
    check("swap with the wrong value", found, "3");
  }

  static BackOffer backoff() {
    return ConcreteBackOffer.newCustomBackOff(CALL_TIMEOUT_MS);
  }

  static long now(TiSession session) {
    return session.getTimestamp().getVersion();
  }

  /** Commits writes such as "a=1 b=2" in two phases. The first key is the primary. */
  static void commit(TiSession session, long startTS, String writes) throws Exception {
    List<BytePairWrapper> pairs = new ArrayList<>();
    for (String pair : writes.split(" ")) {
      pairs.add(new BytePairWrapper(b(pair.split("=")[0]).toByteArray(), b(pair.split("=")[1]).toByteArray()));
    }
    BytePairWrapper primary = pairs.remove(0);
    try (TwoPhaseCommitter committer = new TwoPhaseCommitter(session, startTS, CALL_TIMEOUT_MS)) {
      committer.prewritePrimaryKey(backoff(), primary.getKey(), primary.getValue());
      committer.prewriteSecondaryKeys(primary.getKey(), pairs.iterator(), CALL_TIMEOUT_MS);
      long commitTS = now(session);
      committer.commitPrimaryKey(backoff(), primary.getKey(), commitTS);
      committer.commitSecondaryKeys(
          pairs.stream().map(p -> new ByteWrapper(p.getKey())).iterator(), commitTS, CALL_TIMEOUT_MS);
    }
  }

  static void txn(TiSession session) throws Exception {
    KVClient c = session.createKVClient();
    check("an empty cluster", text(c.scan(b("a"), b("z"), now(session))), "");
    post("split", "{\"key\": \"e\"}");
    session.splitRegionAndScatter(List.of(b("c").toByteArray()));
    inject("busy verb=Prewrite");
    inject("transfer verb=Commit primary");
    commit(session, now(session), "a=1 b=2 c=3 d=4 e=5");
    long old = now(session);
    commit(session, now(session), "a=9 e=8");

    inject("transfer verb=Get");
    check("get", c.get(b("a"), now(session)).toStringUtf8(), "9");
    check("get of a missing key", c.get(b("none"), now(session)).isEmpty(), "true");
    check("get of an old snapshot", c.get(b("e"), old).toStringUtf8(), "5");
    check("batch get", sorted(c.batchGet(backoff(), keys("a none c e"), now(session))), "a=9 c=3 e=8");
    check("scan", text(c.scan(b("a"), b("z"), now(session))), "a=9 b=2 c=3 d=4 e=8");
    check("scan of an old snapshot", text(c.scan(b("b"), b("z"), old)), "b=2 c=3 d=4 e=5");

    // The client retries a write conflict until its backoff ends.
    Throwable conflict = new Throwable("no error");
    try (TwoPhaseCommitter late = new TwoPhaseCommitter(session, old)) {
      late.prewritePrimaryKey(ConcreteBackOffer.newCustomBackOff(100), b("a").toByteArray(), b("late").toByteArray());
    } catch (RuntimeException e) {
      for (conflict = e; conflict.getCause() != null; ) {
        conflict = conflict.getCause();
      }
    }
    check("write conflict: " + conflict, conflict.toString().toLowerCase().contains("conflict"), "true");

    // A transaction that dies before its commit leaves a lock, which a reader rolls back once it has expired.
    try (TwoPhaseCommitter dead = new TwoPhaseCommitter(session, now(session), 100)) {
      dead.prewritePrimaryKey(backoff(), b("b").toByteArray(), b("dead").toByteArray());
    }
    check("get of a key with an expired lock", c.get(b("b"), now(session)).toStringUtf8(), "2");
  }
}
