// Makes the calls that JedisCluster sends to every node in turn, and prints the outcome of each.

import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisCluster;

public class EveryPrimary {
  static void attempt(Runnable call) {
    try {
      call.run();
      System.out.println("ok");
    } catch (redis.clients.jedis.exceptions.JedisBroadcastException error) {
      System.out.println("error");
    }
  }

  public static void main(String[] args) {
    String library = "#!lua name=java\nredis.register_function('java', function() return 1 end)";
    try (JedisCluster client = new JedisCluster(new HostAndPort("127.0.0.1", Integer.parseInt(args[0])), 30_000)) {
      attempt(() -> client.functionLoad(library));
      attempt(() -> client.functionLoad(library));
      attempt(() -> client.functionDelete("java"));
      attempt(() -> client.functionDelete("java"));
    }
  }
}
