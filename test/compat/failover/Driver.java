// Runs the commands of its input with Jedis, each in a thread (application.ts).

import java.util.*;
import java.util.concurrent.*;
import redis.clients.jedis.*;

public class Driver {
  public static void main(String[] arguments) {
    // SETUP

    var threads = Executors.newCachedThreadPool();
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      var words = input.nextLine().split(" ");
      threads.execute(() -> {
        try {
          var reply = jedis.sendCommand(Protocol.Command.valueOf(words[1]), Arrays.copyOfRange(words, 2, words.length));
          System.out.println(words[0] + " ok " + (reply instanceof byte[] text ? new String(text).trim() : reply));
        } catch (RuntimeException error) {
          System.out.println(words[0] + " error " + error);
        }
      });
    }
    threads.shutdown();
  }
}
