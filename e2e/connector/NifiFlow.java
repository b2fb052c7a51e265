import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.Map;
import org.apache.nifi.processor.Processor;
import org.apache.nifi.processors.aws.s3.AbstractS3Processor;
import org.apache.nifi.processors.aws.s3.DeleteS3Object;
import org.apache.nifi.processors.aws.s3.FetchS3Object;
import org.apache.nifi.processors.aws.s3.ListS3;
import org.apache.nifi.processors.aws.s3.PutS3Object;
import org.apache.nifi.util.MockFlowFile;
import org.apache.nifi.util.TestRunner;
import org.apache.nifi.util.TestRunners;

/** NiFi's S3 processors under its test runner. Arguments: endpoint, key, secret, a large file. */
public class NifiFlow {
  private static TestRunner runner(Processor processor, String[] arguments) {
    TestRunner runner = TestRunners.newTestRunner(processor);
    runner.setProperty(AbstractS3Processor.ENDPOINT_OVERRIDE, arguments[0]);
    runner.setProperty(AbstractS3Processor.ACCESS_KEY, arguments[1]);
    runner.setProperty(AbstractS3Processor.SECRET_KEY, arguments[2]);
    runner.setProperty(AbstractS3Processor.BUCKET, "data");
    return runner;
  }

  private static MockFlowFile run(TestRunner runner, String key, byte[] content) {
    runner.clearTransferState();
    runner.enqueue(content, Map.of("filename", key));
    runner.run();
    runner.getLogger().getErrorMessages()
        .forEach(error -> System.err.println(Arrays.toString(error.getArgs())));
    runner.assertAllFlowFilesTransferred("success", 1);
    return runner.getFlowFilesForRelationship("success").get(0);
  }

  /** Leaves the large file as flow/large, and prints the keys that ListS3 has found. */
  public static void main(String[] arguments) throws Exception {
    byte[] large = Files.readAllBytes(Paths.get(arguments[3]));
    TestRunner put = runner(new PutS3Object(), arguments);
    put.setProperty(PutS3Object.MULTIPART_THRESHOLD, "50 MB");
    put.setProperty(PutS3Object.MULTIPART_PART_SIZE, "50 MB");
    run(put, "flow/small", new byte[] {1, 2, 3});
    run(put, "flow/large", large);

    TestRunner list = runner(new ListS3(), arguments);
    list.run();
    list.getFlowFilesForRelationship("success")
        .forEach(file -> System.out.println("listed: " + file.getAttribute("filename")));

    TestRunner fetch = runner(new FetchS3Object(), arguments);
    run(fetch, "flow/large", new byte[0]).assertContentEquals(large);
    run(fetch, "stored", new byte[0]).assertContentEquals("from the store");
    run(runner(new DeleteS3Object(), arguments), "flow/small", new byte[0]);
    System.exit(0);
  }
}
