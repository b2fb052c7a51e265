package dev.larder.hadoop;

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Reads JSON into maps, lists and strings; all other values become null. Engines relocate the JSON
 * libraries of Hadoop in different ways, so the jar cannot rely on one.
 */
final class Json {
  private static final int DEPTH_MAX = 100;
  private static final String ESCAPES = "\"\\/bfnrt";
  private static final String ESCAPED = "\"\\/\b\f\n\r\t";

  private final String text;
  private int position;

  private Json(String text) {
    this.text = text;
  }

  static Object parse(String text) throws IOException {
    return new Json(text).value(0);
  }

  /** Follows names through nested objects. Returns null if one is missing. */
  static Object at(Object value, String... names) {
    for (String name : names) {
      value = value instanceof Map ? ((Map<?, ?>) value).get(name) : null;
    }
    return value;
  }

  private Object value(int depth) throws IOException {
    require(depth < DEPTH_MAX);
    if (skip('"')) {
      return restOfString();
    }
    if (skip('{')) {
      Map<String, Object> members = new HashMap<>();
      for (boolean isFirst = true; !skip('}'); isFirst = false) {
        require((isFirst || skip(',')) && skip('"'));
        String name = restOfString();
        require(skip(':'));
        members.put(name, value(depth + 1));
      }
      return members;
    }
    if (skip('[')) {
      List<Object> items = new ArrayList<>();
      while (!skip(']')) {
        require(items.isEmpty() || skip(','));
        items.add(value(depth + 1));
      }
      return items;
    }
    int start = position;
    while (position < text.length() && "+-.0123456789Eaeflnrstu".indexOf(peek()) >= 0) {
      position++;
    }
    require(position > start);
    return null;
  }

  private String restOfString() throws IOException {
    StringBuilder string = new StringBuilder();
    for (char c = next(); c != '"'; c = next()) {
      string.append(c == '\\' ? escaped() : c);
    }
    return string.toString();
  }

  private char escaped() throws IOException {
    char kind = next();
    if (kind != 'u') {
      require(ESCAPES.indexOf(kind) >= 0);
      return ESCAPED.charAt(ESCAPES.indexOf(kind));
    }
    int code = 0;
    for (int i = 0; i < 4; i++) {
      int digit = Character.digit(next(), 16);
      require(digit >= 0);
      code = code * 16 + digit;
    }
    return (char) code;
  }

  /** Consumes white space, and then the character if it is the wanted one. */
  private boolean skip(char wanted) throws IOException {
    while (Character.isWhitespace(peek())) {
      position++;
    }
    boolean isWanted = peek() == wanted;
    position += isWanted ? 1 : 0;
    return isWanted;
  }

  private char next() throws IOException {
    char c = peek();
    position++;
    return c;
  }

  private char peek() throws IOException {
    require(position < text.length());
    return text.charAt(position);
  }

  private void require(boolean holds) throws IOException {
    if (!holds) {
      throw new IOException("malformed JSON at character " + position);
    }
  }
}
