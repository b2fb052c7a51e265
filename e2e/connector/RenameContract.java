import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.contract.AbstractBondedFSContract;
import org.apache.hadoop.fs.contract.AbstractContractRenameTest;
import org.apache.hadoop.fs.contract.AbstractFSContract;

/** Hadoop's contract tests for rename, through the connector. core-site.xml has their options. */
public class RenameContract extends AbstractContractRenameTest {
  /** The same tests through plain S3A. */
  public static class Plain extends RenameContract {
    @Override
    String scheme() {
      return "s3";
    }
  }

  String scheme() {
    return "s3a";
  }

  @Override
  protected AbstractFSContract createContract(Configuration conf) {
    return new AbstractBondedFSContract(conf) {
      @Override
      public String getScheme() {
        return scheme();
      }
    };
  }
}
