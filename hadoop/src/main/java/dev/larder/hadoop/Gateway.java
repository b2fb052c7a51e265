package dev.larder.hadoop;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.HttpURLConnection;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.URI;
import java.net.URL;
import java.nio.file.AccessDeniedException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.conf.Configuration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The two calls of Larder's gateway that S3A lacks, for one bucket. */
final class Gateway {
  static final int PAGE_KEYS = 1000;

  private static final Logger LOG = LoggerFactory.getLogger(Gateway.class);
  // An endpoint may be upgraded, or pointed at another server, while a job runs.
  private static final Duration FEATURES_LIFETIME = Duration.ofMinutes(1);
  private static final long PAUSE_MAX_MS = 30_000;
  // After these errors nothing has changed.
  private static final List<String> DECLINED =
      Arrays.asList(
          "CrossDatasetRename",
          "DirectoryNotEmpty",
          "ExistingObjectIsDirectory",
          "InvalidArgument",
          "KeyTooLongError",
          "NoSuchKey");

  enum Outcome {
    RENAMED,
    TARGET_EXISTS,
    BELOW_A_FILE,
    DECLINED
  }

  private final String endpoint;
  private final String bucket;
  private final String region;
  private final Signer.KeySource keys;
  private final Proxy proxy;
  private final int connectTimeoutMs;
  private final int readTimeoutMs;
  private final int retryLimit;
  private final long retryIntervalMs;
  private final ExpiringMap<Set<String>> features = new ExpiringMap<>(FEATURES_LIFETIME, 1);

  /** Takes the endpoint, the proxy, the timeouts and the retries from the settings of S3A. */
  Gateway(Configuration conf, String bucket, Signer.KeySource keys) {
    String given = conf.getTrimmed("fs.s3a.endpoint").replaceAll("/+$", "");
    boolean usesTls = conf.getBoolean("fs.s3a.connection.ssl.enabled", true);
    this.endpoint = given.contains("://") ? given : (usesTls ? "https://" : "http://") + given;
    this.bucket = bucket;
    String givenRegion = conf.getTrimmed("fs.s3a.endpoint.region", "");
    this.region = givenRegion.isEmpty() ? "us-east-1" : givenRegion;
    this.keys = keys;
    String proxyHost = conf.getTrimmed("fs.s3a.proxy.host", "");
    int proxyPort = conf.getInt("fs.s3a.proxy.port", usesTls ? 443 : 80);
    this.proxy =
        proxyHost.isEmpty()
            ? Proxy.NO_PROXY
            : new Proxy(Proxy.Type.HTTP, InetSocketAddress.createUnresolved(proxyHost, proxyPort));
    this.connectTimeoutMs = milliseconds(conf, "fs.s3a.connection.establish.timeout", 5_000);
    this.readTimeoutMs = milliseconds(conf, "fs.s3a.connection.timeout", 200_000);
    this.retryLimit = conf.getInt("fs.s3a.retry.limit", 7);
    this.retryIntervalMs = milliseconds(conf, "fs.s3a.retry.interval", 500);
  }

  private static int milliseconds(Configuration conf, String name, long fallback) {
    long value = conf.getTimeDuration(name, fallback, TimeUnit.MILLISECONDS);
    return (int) Math.min(value, Integer.MAX_VALUE);
  }

  /** Lists one level. Any S3 server answers this, and only Larder's gateway adds locations. */
  Listing list(String prefix, String after, int count) throws IOException {
    SortedMap<String, String> query = new TreeMap<>();
    query.put("list-type", "2");
    query.put("x-larder-locations", "true");
    query.put("encoding-type", "url");
    query.put("delimiter", "/");
    query.put("prefix", prefix);
    query.put("max-keys", Integer.toString(count));
    if (!after.isEmpty()) {
      query.put("start-after", after);
    }
    Response response = send("GET", "", query, new TreeMap<>());
    if (response.status != 200) {
      throw new IOException("cannot list bucket " + bucket + " at " + endpoint + ": " + response);
    }
    Listing listing = Listing.parse(response.body);
    features.put(bucket, listing.features);
    return listing;
  }

  /** Returns whether a recent listing has shown that the endpoint offers neither call. */
  boolean isOtherServer() {
    Set<String> known = features.get(bucket);
    return known != null && known.isEmpty();
  }

  /**
   * Asks with a read-only call, because other servers take RenameObject for the upload of an empty
   * object, and report success.
   */
  boolean canRename(String key) {
    Set<String> known = features.get(bucket);
    try {
      return (known != null ? known : list(key, "", 0).features).contains("RenameObject");
    } catch (IOException e) {
      LOG.warn("S3A will rename by copying, because the endpoint is unknown: {}", e.toString());
      return false;
    }
  }

  /** Repeats the request with its token until the outcome is known, or else throws. */
  Outcome rename(String from, String to, boolean replaces) throws IOException {
    SortedMap<String, String> query = new TreeMap<>();
    query.put("renameObject", "");
    SortedMap<String, String> headers = new TreeMap<>();
    headers.put("x-amz-rename-source", Signer.encode("/" + bucket + "/" + from, true));
    headers.put("x-amz-client-token", UUID.randomUUID().toString());
    headers.put("x-larder-rename-mode", "filesystem");
    if (!replaces) {
      headers.put("if-none-match", "*");
    }
    String action = "rename " + from + " to " + to + " in bucket " + bucket;
    for (int attempt = 0; ; attempt++) {
      Response response = null;
      IOException failure = null;
      try {
        response = send("PUT", to, query, headers);
      } catch (IOException e) {
        failure = e;
      }
      Outcome outcome = response == null ? null : outcomeOf(response, attempt > 0, action);
      if (outcome != null) {
        return outcome;
      }
      if (attempt >= retryLimit) {
        throw new IOException(
            "the attempt to " + action + " may or may not have taken effect: "
                + (response == null ? failure : response),
            failure);
      }
      pause(attempt);
    }
  }

  /** Returns null if the request has to be repeated. */
  private static Outcome outcomeOf(Response response, boolean isRepetition, String action)
      throws IOException {
    if (response.status == 200) {
      if (response.etag != null) {
        throw new IOException("cannot " + action + ": the server has stored an empty object");
      }
      return Outcome.RENAMED;
    }
    String code = response.errorField("Code");
    if (code.equals("PreconditionFailed")) {
      return Outcome.TARGET_EXISTS;
    }
    if (code.equals("ObjectParentIsFile")) {
      return Outcome.BELOW_A_FILE;
    }
    // An older gateway behind the same address knows nothing of what an earlier attempt did.
    if (DECLINED.contains(code) || (code.equals("NotImplemented") && !isRepetition)) {
      return Outcome.DECLINED;
    }
    if (response.status == 403) {
      throw new AccessDeniedException(null, null, "cannot " + action + ": " + response);
    }
    if ((response.status >= 500 && response.status != 507)
        || response.status == 429
        || code.equals("ConditionalRequestConflict")) {
      return null;
    }
    throw new IOException("cannot " + action + ": " + response);
  }

  private void pause(int attempt) throws InterruptedIOException {
    try {
      Thread.sleep(Math.min(retryIntervalMs << Math.min(attempt, 16), PAUSE_MAX_MS));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InterruptedIOException("interrupted before the outcome of a rename was known");
    }
  }

  /** The gateway accepts the path style whichever style S3A uses. */
  private Response send(
      String method, String key, SortedMap<String, String> query, SortedMap<String, String> headers)
      throws IOException {
    String path = Signer.encode("/" + bucket + "/" + key, true);
    URL url;
    try {
      url = URI.create(endpoint + path + "?" + Signer.encodeQuery(query)).toURL();
    } catch (IllegalArgumentException e) {
      throw new IOException("fs.s3a.endpoint is not a URL: " + endpoint, e);
    }
    HttpURLConnection connection = (HttpURLConnection) url.openConnection(proxy);
    connection.setRequestMethod(method);
    connection.setInstanceFollowRedirects(false);
    connection.setConnectTimeout(connectTimeoutMs);
    connection.setReadTimeout(readTimeoutMs);
    Signer.sign(method, url, headers, keys.current(), region, Instant.now())
        .forEach(connection::setRequestProperty);
    if (method.equals("PUT")) {
      // Without a fixed length, the connection would repeat a failed request unnoticed.
      connection.setDoOutput(true);
      connection.setFixedLengthStreamingMode(0);
      connection.getOutputStream().close();
    }
    return new Response(connection);
  }
}
