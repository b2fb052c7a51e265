import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.JobCounter;
import org.apache.hadoop.mapreduce.v2.MiniMRYarnCluster;

/** Runs the job of Jobs on YARN, where the application master and each task have their own JVM. */
public class OnYarn {
  public static void main(String[] arguments) {
    int status = 1;
    try (MiniMRYarnCluster yarn = new MiniMRYarnCluster("larder", 1)) {
      yarn.init(new Configuration());
      yarn.start();
      Job job = Jobs.countWords(yarn.getConfig());
      for (JobCounter counter :
          new JobCounter[] {JobCounter.TOTAL_LAUNCHED_MAPS, JobCounter.TOTAL_LAUNCHED_REDUCES}) {
        System.out.println("containers: " + job.getCounters().findCounter(counter).getValue());
      }
      status = 0;
    } catch (Exception | AssertionError | LinkageError e) {
      e.printStackTrace();
    }
    System.exit(status); // some of YARN's threads never end
  }
}
