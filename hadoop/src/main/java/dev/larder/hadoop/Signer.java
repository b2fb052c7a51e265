package dev.larder.hadoop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URL;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Map;
import java.util.SortedMap;
import java.util.StringJoiner;
import java.util.TreeMap;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;

/** Signature Version 4 for S3 requests without a body. */
final class Signer {
  private static final String ALGORITHM = "AWS4-HMAC-SHA256";
  private static final DateTimeFormatter TIME =
      DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmss'Z'").withZone(ZoneOffset.UTC);

  static final class Keys {
    final String id;
    final String secret;
    final String sessionToken; // may be null

    Keys(String id, String secret, String sessionToken) {
      this.id = id;
      this.secret = secret;
      this.sessionToken = sessionToken;
    }
  }

  interface KeySource {
    Keys current() throws IOException;
  }

  private Signer() {}

  /**
   * Returns the headers to send. The URL is encoded by the methods below, and the names of the
   * given headers are in lower case.
   */
  static Map<String, String> sign(
      String method, URL url, Map<String, String> given, Keys keys, String region, Instant now) {
    String time = TIME.format(now);
    boolean hasPort = url.getPort() >= 0 && url.getPort() != url.getDefaultPort();
    SortedMap<String, String> headers = new TreeMap<>(given);
    headers.put("host", url.getHost() + (hasPort ? ":" + url.getPort() : ""));
    headers.put("x-amz-content-sha256", sha256(""));
    headers.put("x-amz-date", time);
    if (keys.sessionToken != null) {
      headers.put("x-amz-security-token", keys.sessionToken);
    }
    String names = String.join(";", headers.keySet());
    StringJoiner request = new StringJoiner("\n");
    request.add(method).add(url.getPath()).add(url.getQuery() == null ? "" : url.getQuery());
    headers.forEach((name, value) -> request.add(name + ":" + value));
    request.add("").add(names).add(sha256(""));

    String scope = time.substring(0, 8) + "/" + region + "/s3/aws4_request";
    byte[] key = ("AWS4" + keys.secret).getBytes(UTF_8);
    for (String part : scope.split("/")) {
      key = hmac(key, part);
    }
    String text = String.join("\n", ALGORITHM, time, scope, sha256(request.toString()));
    headers.remove("host"); // the connection sets it
    headers.put(
        "authorization",
        String.format(
            "%s Credential=%s/%s, SignedHeaders=%s, Signature=%s",
            ALGORITHM, keys.id, scope, names, hex(hmac(key, text))));
    return headers;
  }

  static String encode(String text, boolean keepsSlash) {
    StringBuilder encoded = new StringBuilder();
    for (byte b : text.getBytes(UTF_8)) {
      boolean isPlain = b > 0 && (Character.isLetterOrDigit(b) || "-._~".indexOf(b) >= 0);
      if (isPlain || (b == '/' && keepsSlash)) {
        encoded.append((char) b);
      } else {
        encoded.append(String.format("%%%02X", b));
      }
    }
    return encoded.toString();
  }

  static String encodeQuery(SortedMap<String, String> query) {
    StringJoiner text = new StringJoiner("&");
    query.forEach((name, value) -> text.add(encode(name, false) + "=" + encode(value, false)));
    return text.toString();
  }

  static String sha256(String text) {
    try {
      return hex(MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8)));
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("every Java platform has SHA-256", e);
    }
  }

  private static byte[] hmac(byte[] key, String text) {
    try {
      Mac mac = Mac.getInstance("HmacSHA256");
      mac.init(new SecretKeySpec(key, "HmacSHA256"));
      return mac.doFinal(text.getBytes(UTF_8));
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("every Java platform has HmacSHA256", e);
    }
  }

  private static String hex(byte[] bytes) {
    StringBuilder text = new StringBuilder();
    for (byte b : bytes) {
      text.append(Character.forDigit(b >> 4 & 15, 16)).append(Character.forDigit(b & 15, 16));
    }
    return text.toString();
  }
}
