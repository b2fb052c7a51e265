package dev.larder.hadoop;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;

/** A map for any thread that forgets entries after a while, and the oldest when it is full. */
final class ExpiringMap<V> {
  private final long lifetimeNanos;
  private final int sizeMax;
  private final Map<String, Entry<V>> entries = new LinkedHashMap<>();

  private static final class Entry<V> {
    final V value;
    final long putNanos = System.nanoTime();

    Entry(V value) {
      this.value = value;
    }
  }

  ExpiringMap(Duration lifetime, int sizeMax) {
    this.lifetimeNanos = lifetime.toNanos();
    this.sizeMax = sizeMax;
  }

  /** Returns null if there is no current entry. */
  synchronized V get(String key) {
    Entry<V> entry = entries.get(key);
    return entry != null && System.nanoTime() - entry.putNanos < lifetimeNanos ? entry.value : null;
  }

  synchronized void put(String key, V value) {
    entries.remove(key);
    entries.put(key, new Entry<>(value));
    if (entries.size() > sizeMax) {
      entries.remove(entries.keySet().iterator().next());
    }
  }
}
