import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.ql.DriverFactory;
import org.apache.hadoop.hive.ql.IDriver;
import org.apache.hadoop.hive.ql.session.SessionState;

/** Runs each argument with Hive's own driver and an embedded metastore, and prints the rows. */
public class HiveQueries {
  /** Exits, because Hive leaves threads behind. */
  public static void main(String[] statements) {
    try {
      HiveConf conf = new HiveConf();
      SessionState.start(conf);
      for (String statement : statements) {
        try (IDriver driver = DriverFactory.newDriver(conf)) {
          driver.run(statement);
          List<Object> rows = new ArrayList<>();
          driver.getResults(rows);
          rows.forEach(row -> System.out.println("row: " + row));
        }
      }
      System.exit(0);
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
  }
}
