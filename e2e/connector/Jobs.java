import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertTrue;

import java.io.IOException;
import java.io.OutputStream;
import java.util.Set;
import java.util.TreeSet;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.InputSplit;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.lib.input.TextInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.TextOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;
import org.junit.Test;

/** MapReduce through the connector, and renames compared with those of plain S3A. */
public class Jobs {
  private final Configuration conf = new Configuration();

  @Test
  public void mapReduceGetsLocationsAndCommits() throws Exception {
    countWords(conf);
  }

  /** Returns the job, which has succeeded. */
  static Job countWords(Configuration conf) throws Exception {
    Job job = Job.getInstance(conf);
    job.setMapperClass(TokenCounterMapper.class);
    job.setReducerClass(IntSumReducer.class);
    job.setOutputKeyClass(Text.class);
    job.setOutputValueClass(IntWritable.class);
    TextInputFormat.addInputPath(job, new Path("s3a://data/words"));
    Path output = new Path("s3a://data/counts");
    TextOutputFormat.setOutputPath(job, output);
    for (InputSplit split : new TextInputFormat().getSplits(job)) {
      String hosts = String.join(" ", split.getLocations());
      assertTrue(hosts, hosts.matches("[0-9.]+ n1[12]"));
    }
    boolean hasSucceeded = job.waitForCompletion(false);
    assertTrue(job.getStatus().getFailureInfo(), hasSucceeded);
    byte[] counts = output.getFileSystem(conf).open(new Path(output, "part-r-00000")).readAllBytes();
    assertEquals("a\t4\nb\t2\n", new String(counts, UTF_8));
    return job;
  }

  @Test
  public void renamesEndAsWithPlainS3a() throws IOException {
    String[][] cases = {
      {"f", "new/a b+%&<é"}, {"f", "d/f"}, {"f", "d"}, {"f", "empty"}, {"f", "f"}, {"missing", "g"},
      {"d", "empty"}, {"d", "f"}, {"d", "d"}, {"d", "d/below"}, {"empty", "d"}, {"empty", "new"},
      {"d/f", "g"}, {"d/f", "f/g"}, {"f/g", "g"}
    };
    for (int i = 0; i < cases.length; i++) {
      assertEquals(
          String.join(" to ", cases[i]),
          outcome(new Path("s3://data/plain-" + i), cases[i]),
          outcome(new Path("s3a://data/jar-" + i), cases[i]));
    }
  }

  private String outcome(Path root, String[] names) throws IOException {
    FileSystem fs = root.getFileSystem(conf);
    fs.mkdirs(new Path(root, "empty"));
    for (String name : new String[] {"f", "d/f"}) {
      try (OutputStream out = fs.create(new Path(root, name))) {
        out.write(name.getBytes(UTF_8));
      }
    }
    String result;
    try {
      result = String.valueOf(fs.rename(new Path(root, names[0]), new Path(root, names[1])));
    } catch (IOException e) {
      result = e.getClass().getName();
    }
    return result + " " + describe(fs, root);
  }

  private static Set<String> describe(FileSystem fs, Path directory) throws IOException {
    Set<String> entries = new TreeSet<>();
    for (FileStatus entry : fs.listStatus(directory)) {
      Object content = entry.isFile() ? entry.getLen() : describe(fs, entry.getPath());
      entries.add(entry.getPath().getName() + "=" + content);
    }
    return entries;
  }
}
