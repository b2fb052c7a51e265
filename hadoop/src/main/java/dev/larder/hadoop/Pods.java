package dev.larder.hadoop;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Translates nodes to the job's pods on them. In Kubernetes, a worker's host is its pod. */
final class Pods {
  private static final Logger LOG = LoggerFactory.getLogger(Pods.class);
  private static final Path ACCOUNT = Paths.get("/var/run/secrets/kubernetes.io/serviceaccount");
  private static final Duration LIFETIME = Duration.ofSeconds(10);
  private static final int TIMEOUT_MS = 10_000;

  private final String server;
  private final String selector;
  private final ExpiringMap<Map<String, List<String>>> listed = new ExpiringMap<>(LIFETIME, 1);

  private Pods(String server, String selector) {
    this.server = server;
    this.selector = selector;
  }

  /**
   * Returns null outside Kubernetes, and for an empty selector. A null selector stands for the
   * executors of this Spark application.
   */
  static Pods ofJob(String selector, Map<String, String> environment) {
    String host = environment.get("KUBERNETES_SERVICE_HOST");
    String application = environment.get("SPARK_APPLICATION_ID");
    if (selector == null && application != null) {
      selector = "spark-role=executor,spark-app-selector=" + application;
    }
    if (host == null || selector == null || selector.trim().isEmpty()) {
      return null;
    }
    String port = environment.getOrDefault("KUBERNETES_SERVICE_PORT", "443");
    return new Pods((host.contains(":") ? "[" + host + "]" : host) + ":" + port, selector.trim());
  }

  String[] hostsFor(String key, Span span) {
    return choose(addressesByNode(), key, span);
  }

  /**
   * If no owner has a pod, rendezvous hashing picks a node that has one. So each scan reads the
   * file there, and can reuse that node's copy.
   */
  static String[] choose(Map<String, List<String>> addressesByNode, String key, Span span) {
    if (addressesByNode.isEmpty()) {
      return span.hosts();
    }
    List<String> hosts = new ArrayList<>();
    for (String owner : span.nodeNames) {
      hosts.addAll(addressesByNode.getOrDefault(owner, Collections.emptyList()));
    }
    if (hosts.isEmpty()) {
      long best = Long.MIN_VALUE;
      for (Map.Entry<String, List<String>> node : addressesByNode.entrySet()) {
        long score = mix(mix(key.hashCode() + span.offset) + node.getKey().hashCode());
        if (score >= best) {
          best = score;
          hosts = node.getValue();
        }
      }
    }
    return hosts.toArray(new String[0]);
  }

  /** The finalizer of SplitMix64. */
  private static long mix(long x) {
    x = (x ^ x >>> 30) * 0xbf58476d1ce4e5b9L;
    x = (x ^ x >>> 27) * 0x94d049bb133111ebL;
    return x ^ x >>> 31;
  }

  private synchronized Map<String, List<String>> addressesByNode() {
    Map<String, List<String>> found = listed.get(selector);
    if (found == null) {
      try {
        found = parse(fetch());
      } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
        LOG.warn("Tasks will run on any node. Cannot list pods {}: {}", selector, e.toString());
        found = Collections.emptyMap();
      }
      listed.put(selector, found);
    }
    return found;
  }

  /** Returns the addresses in a PodList, without those of pods that are being deleted. */
  static Map<String, List<String>> parse(String json) throws IOException {
    Map<String, List<String>> found = new HashMap<>();
    Object items = Json.at(Json.parse(json), "items");
    for (Object pod : items instanceof List ? (List<?>) items : Collections.emptyList()) {
      Object node = Json.at(pod, "spec", "nodeName");
      Object address = Json.at(pod, "status", "podIP");
      if (node instanceof String
          && address instanceof String
          && Json.at(pod, "metadata", "deletionTimestamp") == null) {
        found.computeIfAbsent((String) node, name -> new ArrayList<>()).add((String) address);
      }
    }
    return found;
  }

  /** With resourceVersion=0, the API server answers from its cache. */
  private String fetch() throws IOException, GeneralSecurityException {
    String url =
        String.format(
            "https://%s/api/v1/namespaces/%s/pods?resourceVersion=0&fieldSelector=%s"
                + "&labelSelector=%s",
            server, read("namespace"), "status.phase%3DRunning", Signer.encode(selector, false));
    HttpsURLConnection connection =
        (HttpsURLConnection) URI.create(url).toURL().openConnection(Proxy.NO_PROXY);
    connection.setSSLSocketFactory(trustingCluster());
    connection.setInstanceFollowRedirects(false);
    connection.setConnectTimeout(TIMEOUT_MS);
    connection.setReadTimeout(TIMEOUT_MS);
    connection.setRequestProperty("Accept", "application/json");
    connection.setRequestProperty("Authorization", "Bearer " + read("token"));
    Response response = new Response(connection);
    if (response.status != 200) {
      throw new IOException(
          "HTTP " + response.status + "; the service account needs the right to list pods");
    }
    return new String(response.body, UTF_8);
  }

  private static String read(String name) throws IOException {
    return new String(Files.readAllBytes(ACCOUNT.resolve(name)), UTF_8).trim();
  }

  private static SSLSocketFactory trustingCluster() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    try (InputStream in = Files.newInputStream(ACCOUNT.resolve("ca.crt"))) {
      for (Certificate one : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
        store.setCertificateEntry("ca-" + store.size(), one);
      }
    }
    TrustManagerFactory trust =
        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, trust.getTrustManagers(), null);
    return context.getSocketFactory();
  }
}
