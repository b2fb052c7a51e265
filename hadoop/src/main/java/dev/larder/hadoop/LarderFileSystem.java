package dev.larder.hadoop;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.BlockLocation;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.s3a.S3AFileSystem;

/**
 * S3A with the locations and atomic renames of Larder's gateway. Select it with {@code
 * fs.s3a.impl}. Against any other endpoint it behaves as S3A does.
 */
public class LarderFileSystem extends S3AFileSystem {
  // These three are null if the endpoint is Amazon's default.
  private S3aCredentials credentials;
  private Gateway gateway;
  private Locations locations;
  // Null unless the job runs in Kubernetes.
  private Pods pods;

  @Override
  public void initialize(URI name, Configuration original) throws IOException {
    super.initialize(name, original);
    Configuration conf = getConf(); // it has the settings of this bucket applied
    if (!conf.getTrimmed("fs.s3a.endpoint", "").isEmpty()) {
      credentials = new S3aCredentials(shareCredentials("larder"));
      gateway = new Gateway(conf, getBucket(), credentials);
      locations = new Locations(gateway);
      pods = Pods.ofJob(conf.get("fs.s3a.larder.pods.selector"), System.getenv());
    }
  }

  @Override
  public BlockLocation[] getFileBlockLocations(FileStatus file, long start, long length)
      throws IOException {
    BlockLocation[] plain = super.getFileBlockLocations(file, start, length); // checks the range
    if (locations == null || plain == null || plain.length == 0 || file.isDirectory()) {
      return plain;
    }
    String key = pathToKey(file.getPath());
    List<Span> spans = locations.of(key, file.getLen());
    if (spans.isEmpty()) {
      return plain;
    }
    List<BlockLocation> blocks = new ArrayList<>();
    for (Span span : spans) {
      if (span.offset + span.length > start && span.offset - start < Math.max(length, 1)) {
        String[] hosts = pods == null ? span.hosts() : pods.hostsFor(key, span);
        blocks.add(new BlockLocation(hosts, hosts, span.offset, span.length));
      }
    }
    return blocks.toArray(new BlockLocation[0]);
  }

  /** Whatever the gateway has declined is left to S3A, which so decides the result of failures. */
  @Override
  public boolean rename(Path source, Path target) throws IOException {
    String from = pathToKey(qualify(source));
    String to = pathToKey(qualify(target));
    if (gateway == null
        || from.isEmpty()
        || to.isEmpty()
        || from.equals(to)
        || !gateway.canRename(from)) {
      return super.rename(source, target);
    }
    Gateway.Outcome outcome = gateway.rename(from, to, false);
    if (outcome == Gateway.Outcome.TARGET_EXISTS && hasDirectory(target)) {
      // A file moves into the directory, and a directory replaces it if it is empty.
      outcome = gateway.rename(from, hasDirectory(source) ? to : to + "/" + source.getName(), true);
    }
    if (outcome == Gateway.Outcome.BELOW_A_FILE) {
      // S3A checks only the target's parent, and would repeat the refused copy for minutes.
      getFileStatus(source); // throws if it is the source that lies below a file
      return false;
    }
    return outcome == Gateway.Outcome.RENAMED || super.rename(source, target);
  }

  private boolean hasDirectory(Path path) throws IOException {
    try {
      return getFileStatus(path).isDirectory();
    } catch (FileNotFoundException e) {
      return false;
    }
  }

  @Override
  public void close() throws IOException {
    try {
      super.close();
    } finally {
      if (credentials != null) {
        credentials.close();
      }
    }
  }
}
