package dev.larder.hadoop;

import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The spans of files. Engines ask for each file of a listing, so whole pages are remembered. */
final class Locations {
  private static final Logger LOG = LoggerFactory.getLogger(Locations.class);
  private static final Duration LIFETIME = Duration.ofSeconds(30);
  private static final int FILES_MAX = 20_000;

  private final Gateway gateway;
  private final ExpiringMap<Listing.File> files = new ExpiringMap<>(LIFETIME, FILES_MAX);
  // Whether the gateway has listed a directory, or has refused to.
  private final ExpiringMap<Boolean> directories = new ExpiringMap<>(LIFETIME, FILES_MAX);

  Locations(Gateway gateway) {
    this.gateway = gateway;
  }

  /** Returns no spans if they are unknown. Locations are only a hint, so this never fails. */
  List<Span> of(String key, long size) {
    String directory = key.substring(0, key.lastIndexOf('/') + 1);
    if (!isKnown(key, size) && directories.get(directory) == null) {
      fetch(directory, "");
    }
    if (!isKnown(key, size) && Boolean.TRUE.equals(directories.get(directory))) {
      // The file is new, or lies on a later page.
      fetch(directory, key.substring(0, key.offsetByCodePoints(key.length(), -1)));
    }
    Listing.File file = files.get(key);
    return file != null && file.size == size ? file.spans : Collections.emptyList();
  }

  private boolean isKnown(String key, long size) {
    Listing.File file = files.get(key);
    return file != null && file.size == size;
  }

  private void fetch(String directory, String after) {
    if (gateway.isOtherServer()) {
      return;
    }
    try {
      gateway.list(directory, after, Gateway.PAGE_KEYS).files.forEach(files::put);
      directories.put(directory, true);
    } catch (IOException e) {
      LOG.warn("Tasks will run on any node, because locations are unavailable: {}", e.toString());
      directories.put(directory, false);
    }
  }
}
