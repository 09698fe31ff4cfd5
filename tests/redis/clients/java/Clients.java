import io.lettuce.core.RedisClient;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisAdvancedClusterCommands;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RBucket;
import org.redisson.api.RLock;
import org.redisson.api.RMapCache;
import org.redisson.api.RedissonClient;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.config.Config;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPooled;
import redis.clients.jedis.Pipeline;
import redis.clients.jedis.UnifiedJedis;

/**
 * Tests Java clients in standalone and cluster mode. Run by tests/redis/clients/java.test.ts.
 * Arguments: the case name, the standalone ports of two nodes, and a Redis Cluster port.
 */
public class Clients {
  static final String host = "127.0.0.1";

  static void check(boolean holds, String what) {
    if (!holds) throw new AssertionError(what);
  }

  public static void main(String[] args) throws Exception {
    int[] ports = List.of(args).stream().skip(1).mapToInt(Integer::parseInt).toArray();
    switch (args[0]) {
      case "Jedis" -> jedis(ports);
      case "Lettuce" -> lettuce(ports);
      case "Redisson" -> redisson(ports);
      case "RMapCache" -> expiryEvents(ports);
      case "large maps" -> largeMaps(ports);
      default -> throw new IllegalArgumentException(args[0]);
    }
    System.out.println("ok");
  }

  static void jedis(int[] ports) {
    try (var one = new JedisPooled(host, ports[0]);
        var two = new JedisPooled(host, ports[1]);
        var cluster = new JedisCluster(new HostAndPort(host, ports[2]))) {
      for (UnifiedJedis client : List.of(one, cluster)) {
        String name = client == one ? "jedis:plain" : "jedis:cluster";
        for (int i = 0; i < 100; i++) client.setex(name + ":" + i, 60, String.valueOf(i));
        check("42".equals(two.get(name + ":42")), name + " GET");
        client.hset(name + ":hash", Map.of("a", "1", "b", "2"));
        check(two.hgetAll(name + ":hash").equals(Map.of("a", "1", "b", "2")), name + " HGETALL");
        client.zadd(name + ":set", Map.of("x", 2.0, "y", 1.0));
        check(two.zrange(name + ":set", 0, -1).equals(List.of("y", "x")), name + " ZRANGE");
      }
      try (Pipeline pipeline = (Pipeline) one.pipelined()) {
        for (int i = 0; i < 50; i++) pipeline.incr("jedis:count:" + i % 5);
      }
      check("10".equals(two.get("jedis:count:0")), "pipeline");
    }
  }

  static void lettuce(int[] ports) throws InterruptedException {
    var one = RedisClient.create("redis://" + host + ":" + ports[0]);
    var two = RedisClient.create("redis://" + host + ":" + ports[1]);
    var cluster = RedisClusterClient.create("redis://" + host + ":" + ports[2]);
    var reader = two.connect().sync();

    var plain = one.connect().sync();
    for (int i = 0; i < 100; i++) plain.setex("lettuce:" + i, 60, String.valueOf(i));
    check("42".equals(reader.get("lettuce:42")), "GET");
    plain.multi();
    plain.incr("lettuce:count");
    plain.incr("lettuce:count");
    check(plain.exec().size() == 2 && "2".equals(reader.get("lettuce:count")), "EXEC");

    RedisAdvancedClusterCommands<String, String> many = cluster.connect().sync();
    many.mset(Map.of("lettuce:a", "1", "lettuce:b", "2", "lettuce:c", "3"));
    check(many.mget("lettuce:a", "lettuce:b", "lettuce:c").size() == 3, "MGET in a cluster");
    check("3".equals(reader.get("lettuce:c")), "GET of a key written by the cluster client");

    var heard = new ArrayBlockingQueue<String>(1);
    var subscription = two.connectPubSub();
    subscription.addListener(
        new RedisPubSubAdapter<String, String>() {
          @Override
          public void message(String channel, String message) {
            heard.offer(message);
          }
        });
    subscription.sync().subscribe("lettuce:news");
    check(plain.publish("lettuce:news", "hello") == 1, "PUBLISH counts the other node's subscriber");
    check("hello".equals(heard.poll(10, TimeUnit.SECONDS)), "message");
    one.shutdown();
    two.shutdown();
    cluster.shutdown();
  }

  static void redisson(int[] ports) throws Exception {
    var plain = List.of(new Config(), new Config());
    for (int i = 0; i < 2; i++) plain.get(i).useSingleServer().setAddress("redis://" + host + ":" + ports[i]);
    excludeOthers("redisson:plain", Redisson.create(plain.get(0)), Redisson.create(plain.get(1)));
    // Cluster clients announce unlocks on shard channels, so both clients must use the same mode.
    var cluster = new Config();
    cluster.useClusterServers().addNodeAddress("redis://" + host + ":" + ports[2]);
    excludeOthers("redisson:cluster", Redisson.create(cluster), Redisson.create(cluster));
  }

  /** The eviction script of a map cache stops publishing as soon as PUBLISH counts no subscriber. */
  static void expiryEvents(int[] ports) throws Exception {
    var configs = List.of(new Config(), new Config());
    for (int i = 0; i < 2; i++) configs.get(i).useSingleServer().setAddress("redis://" + host + ":" + ports[i]);
    // Only the writer evicts, so the script never runs on the listener's node.
    configs.get(0).setMinCleanUpDelay(1).setMaxCleanUpDelay(1);
    configs.get(1).setMinCleanUpDelay(3600).setMaxCleanUpDelay(3600);
    RedissonClient writer = Redisson.create(configs.get(0));
    RedissonClient listener = Redisson.create(configs.get(1));
    try {
      var expired = new CountDownLatch(120);
      EntryExpiredListener<String, String> count = event -> expired.countDown();
      listener.<String, String>getMapCache("redisson:expiring").addListener(count);
      RMapCache<String, String> map = writer.getMapCache("redisson:expiring");
      for (int i = 0; i < 120; i++) map.put("key" + i, "value", 1, TimeUnit.SECONDS);
      check(expired.await(40, TimeUnit.SECONDS), expired.getCount() + " of 120 expiry events are missing");
    } finally {
      writer.shutdown();
      listener.shutdown();
    }
  }

  /** The scripts of a map cache call several commands per entry. */
  static void largeMaps(int[] ports) {
    var config = new Config();
    // A busy test machine needs more than the default of 3 s.
    config.useSingleServer().setAddress("redis://" + host + ":" + ports[0]).setTimeout(60_000);
    RedissonClient client = Redisson.create(config);
    try {
      var entries = new HashMap<String, String>();
      for (int i = 0; i < 5000; i++) entries.put("key" + i, "value" + i);
      RMapCache<String, String> map = client.getMapCache("redisson:large");
      map.putAll(entries);
      check(map.readAllMap().equals(entries), "readAllMap returns what putAll stored");
    } finally {
      client.shutdown();
    }
  }

  static void excludeOthers(String name, RedissonClient one, RedissonClient other) throws Exception {
    RLock lock = one.getLock(name);
    RLock same = other.getLock(name);
    lock.lock();
    check(!same.tryLock(), name + " is held by another client");
    // A waiting client is notified of the unlock long before the lock would expire.
    var taken = new CompletableFuture<Boolean>();
    new Thread(() -> taken.complete(take(same))).start();
    Thread.sleep(500);
    check(!taken.isDone(), name + " waits");
    lock.unlock();
    // If the first message is missed, the next unlock sends another.
    for (int i = 0; i < 10 && !taken.isDone(); i++) {
      Thread.sleep(500);
      if (!taken.isDone() && lock.tryLock()) lock.unlock();
    }
    check(taken.isDone(), name + " is acquired after the unlock");
    check(!lock.isLocked(), name + " is free");
    RBucket<String> bucket = one.getBucket(name + ":value");
    bucket.set("1");
    check(bucket.compareAndSet("1", "2") && !bucket.compareAndSet("1", "3"), name + " compareAndSet");
    check("2".equals(other.getBucket(name + ":value").get()), name + " value");
    one.shutdown();
    other.shutdown();
  }

  static boolean take(RLock lock) {
    lock.lock();
    lock.unlock();
    return true;
  }
}
