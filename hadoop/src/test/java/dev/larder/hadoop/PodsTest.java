package dev.larder.hadoop;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.junit.jupiter.api.Test;

/** The choice of pods, and the parser of their list. */
class PodsTest {
  private static final String LIST =
      ("{'items': [{'spec': {'nodeName': 'a'}, 'status': {'podIP': '1'}, 'x': [1e-3, null, {}]},"
              + "{'spec': {'nodeName': '%s'}, 'status': {'podIP': '2'}, 'y': 'a\\'}\\n'},"
              + "{'spec': {'nodeName': 'b'}, 'status': {'podIP': '3'}, 'z': [true, false]},"
              + "{'spec': {'nodeName': 'c'}, 'status': {}},"
              + "{'metadata': {'deletionTimestamp': 'now'}, 'spec': {'nodeName': 'c'},"
              + " 'status': {'podIP': '4'}}]}")
          .replace("%s", '\\' + "u0061")
          .replace('\'', '"');

  private static Span ownedBy(String node) {
    Span span = new Span(0, 1);
    span.nodeNames.add(node);
    span.nodeAddresses.add("address");
    return span;
  }

  @Test
  void anOwnerBecomesItsPods() throws IOException {
    assertArrayEquals(new String[] {"1", "2"}, Pods.choose(Pods.parse(LIST), "f", ownedBy("a")));
    assertArrayEquals(new String[] {"address", "a"}, Pods.choose(Map.of(), "f", ownedBy("a")));
  }

  @Test
  void filesOfOwnersWithoutPodsAreSpreadAndStay() throws IOException {
    Map<String, List<String>> before = Pods.parse(LIST);
    Map<String, List<String>> after = new HashMap<>(before);
    after.put("new", List.of("5"));
    Set<String> chosen = new HashSet<>();
    for (int i = 0; i < 100; i++) {
      String first = Pods.choose(before, "f" + i, ownedBy("c"))[0];
      String second = Pods.choose(after, "f" + i, ownedBy("c"))[0];
      assertTrue(second.equals(first) || second.equals("5"));
      chosen.add(second);
    }
    assertEquals(3, chosen.size());
  }

  @Test
  void damagedListsOnlyThrowIoExceptions() {
    for (int length = 0; length < LIST.length(); length++) {
      String start = LIST.substring(0, length);
      assertThrows(IOException.class, () -> Pods.parse(start));
    }
    String deep = "[".repeat(99_999);
    assertThrows(IOException.class, () -> Pods.parse(deep));
    Random random = new Random(1);
    int refused = 0;
    for (int i = 0; i < 5000; i++) {
      char[] text = LIST.toCharArray();
      text[random.nextInt(text.length)] = text[random.nextInt(text.length)];
      try {
        Pods.parse(new String(text));
      } catch (IOException _) {
        refused++;
      }
    }
    assertTrue(refused > 0);
  }
}
