package dev.larder.hadoop;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;

/** An HTTP response that was read to its end, so that its connection can be reused. */
final class Response {
  private static final int BYTES_MAX = 64 << 20;

  final int status;
  final String etag;
  final byte[] body;

  Response(HttpURLConnection connection) throws IOException {
    status = connection.getResponseCode();
    etag = connection.getHeaderField("ETag");
    ByteArrayOutputStream all = new ByteArrayOutputStream();
    byte[] buffer = new byte[16 << 10];
    try (InputStream in =
        status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
      for (int count; in != null && (count = in.read(buffer)) >= 0; ) {
        all.write(buffer, 0, count);
        if (all.size() > BYTES_MAX) {
          throw new IOException("the response of " + connection.getURL() + " exceeds 64 MiB");
        }
      }
    }
    body = all.toByteArray();
  }

  /** Returns an element of an S3 error, or an empty string. */
  String errorField(String name) {
    try {
      return Listing.text(Listing.rootOf(body), name);
    } catch (IOException e) {
      return "";
    }
  }

  @Override
  public String toString() {
    return ("HTTP " + status + " " + errorField("Code") + " " + errorField("Message")).trim();
  }
}
