package dev.larder.hadoop;

import java.util.ArrayList;
import java.util.List;

/** Consecutive bytes of a file, and the nodes that cache them. */
final class Span {
  final long offset;
  final long length;
  final List<String> nodeNames = new ArrayList<>();
  final List<String> nodeAddresses = new ArrayList<>();

  Span(long offset, long length) {
    this.offset = offset;
    this.length = length;
  }

  /** Returns both forms, because an engine knows its workers either by name or by address. */
  String[] hosts() {
    List<String> hosts = new ArrayList<>();
    for (int i = 0; i < nodeNames.size(); i++) {
      hosts.add(nodeAddresses.get(i));
      hosts.add(nodeNames.get(i));
    }
    return hosts.stream().distinct().toArray(String[]::new);
  }
}
