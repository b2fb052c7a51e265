package dev.larder.hadoop;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.URLDecoder;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.xml.parsers.DocumentBuilder;
import javax.xml.parsers.DocumentBuilderFactory;
import javax.xml.parsers.ParserConfigurationException;
import org.w3c.dom.Element;
import org.w3c.dom.Node;
import org.xml.sax.SAXException;
import org.xml.sax.helpers.DefaultHandler;

/** One page of a listing with locations. That of another server has no features and no files. */
final class Listing {
  final Set<String> features = new HashSet<>();
  final Map<String, File> files = new HashMap<>();

  static final class File {
    final long size;
    final List<Span> spans = new ArrayList<>();

    File(long size) {
      this.size = size;
    }
  }

  /** Parses a ListBucketResult whose keys are URL-encoded. */
  static Listing parse(byte[] xml) throws IOException {
    Listing listing = new Listing();
    Element root = rootOf(xml);
    for (Element feature : children(root, "LarderFeature")) {
      listing.features.add(feature.getTextContent());
    }
    if (listing.features.contains("Locations")) {
      try {
        for (Element object : children(root, "Contents")) {
          listing.files.put(URLDecoder.decode(text(object, "Key"), "UTF-8"), fileOf(object));
        }
      } catch (IllegalArgumentException e) {
        throw new IOException("the listing has a malformed key or number", e);
      }
    }
    return listing;
  }

  private static File fileOf(Element object) {
    File file = new File(Long.parseLong(text(object, "Size")));
    long end = 0;
    for (Element element : children(object, "Span")) {
      Span span =
          new Span(
              Long.parseLong(text(element, "Offset")), Long.parseLong(text(element, "Length")));
      for (Element owner : children(element, "Node")) {
        span.nodeNames.add(text(owner, "Name"));
        span.nodeAddresses.add(text(owner, "Address"));
      }
      file.spans.add(span);
      end = span.offset + span.length;
    }
    if (end > 0 && end < file.size) {
      // The gateway limits the spans of a file, but MapReduce needs a block for every byte.
      file.spans.add(new Span(end, file.size - end));
    }
    return file;
  }

  static Element rootOf(byte[] xml) throws IOException {
    try {
      DocumentBuilderFactory factory = DocumentBuilderFactory.newInstance();
      factory.setFeature("http://apache.org/xml/features/disallow-doctype-decl", true);
      DocumentBuilder builder = factory.newDocumentBuilder();
      builder.setErrorHandler(new DefaultHandler()); // the default one prints to stderr
      return builder.parse(new ByteArrayInputStream(xml)).getDocumentElement();
    } catch (ParserConfigurationException | SAXException e) {
      throw new IOException("the response is not XML", e);
    }
  }

  /** Returns the text of the first child of that name, or an empty string. */
  static String text(Element parent, String name) {
    List<Element> found = children(parent, name);
    return found.isEmpty() ? "" : found.get(0).getTextContent();
  }

  private static List<Element> children(Element parent, String name) {
    List<Element> found = new ArrayList<>();
    for (Node child = parent.getFirstChild(); child != null; child = child.getNextSibling()) {
      if (child instanceof Element && child.getNodeName().equals(name)) {
        found.add((Element) child);
      }
    }
    return found;
  }
}
