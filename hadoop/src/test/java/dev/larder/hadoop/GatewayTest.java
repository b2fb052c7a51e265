package dev.larder.hadoop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.HashSet;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.hadoop.conf.Configuration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Sequences of responses that a real gateway gives only by chance. */
class GatewayTest {
  // Each is a status, a space and an error code; "drop" closes the connection.
  private final Queue<String> script = new ConcurrentLinkedQueue<>();
  private final List<String> tokens = new CopyOnWriteArrayList<>();
  private HttpServer server;
  private Gateway gateway;

  /** Starts a server that follows the script. */
  @BeforeEach
  void start() throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", this::respond);
    server.start();
    Configuration conf = new Configuration(false);
    conf.set("fs.s3a.endpoint", "http://127.0.0.1:" + server.getAddress().getPort());
    conf.set("fs.s3a.retry.limit", "2");
    conf.set("fs.s3a.retry.interval", "1ms");
    gateway = new Gateway(conf, "data", () -> new Signer.Keys("id", "secret", null));
  }

  @AfterEach
  void stop() {
    server.stop(0);
  }

  private void respond(HttpExchange exchange) throws IOException {
    tokens.add(exchange.getRequestHeaders().getFirst("x-amz-client-token"));
    String[] step = script.remove().split(" ");
    if (!step[0].equals("drop")) {
      if (step[1].equals("Stored")) {
        exchange.getResponseHeaders().set("ETag", "empty");
      }
      byte[] body = ("<Error><Code>" + step[1] + "</Code></Error>").getBytes(UTF_8);
      exchange.sendResponseHeaders(Integer.parseInt(step[0]), body.length);
      exchange.getResponseBody().write(body);
    }
    exchange.close();
  }

  private Gateway.Outcome rename(String... steps) throws IOException {
    script.addAll(List.of(steps));
    return gateway.rename("a", "b", false);
  }

  @Test
  void anUnknownOutcomeIsRepeatedWithItsToken() throws IOException {
    assertEquals(Gateway.Outcome.RENAMED, rename("drop", "503 ServiceUnavailable", "200 OK"));
    assertEquals(3, tokens.size());
    assertEquals(1, new HashSet<>(tokens).size());
  }

  @Test
  void anOlderGatewayDeclinesOnlyTheFirstAttempt() throws IOException {
    assertEquals(Gateway.Outcome.DECLINED, rename("501 NotImplemented"));
    IOException failure =
        assertThrows(
            IOException.class, () -> rename("drop", "501 NotImplemented", "501 NotImplemented"));
    assertTrue(failure.getMessage().contains("may or may not have taken effect"));
  }

  @Test
  void anUploadIsNotTakenForRenaming() {
    assertThrows(IOException.class, () -> rename("200 Stored"));
  }
}
