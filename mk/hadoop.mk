# The connector for Spark and MapReduce. Only these targets need JDK 25 and Maven 3.10.
TEST_ALL += hadoop-lint test-hadoop
.PHONY: hadoop hadoop-lint test-hadoop
HADOOP_JAR := $(B)/hadoop/larder-hadoop-$(VERSION).jar
MAVEN = mvn -q -B -f hadoop/pom.xml -Drevision=$(VERSION) -Doutput=$(abspath $(B))/hadoop

$(HADOOP_JAR): hadoop/pom.xml $(wildcard hadoop/src/main/java/dev/larder/hadoop/*.java)
	$(call say,MAVEN,$@)
	$(Q)$(MAVEN) -Dmaven.test.skip package
	@touch $@
hadoop: $(HADOOP_JAR)

# Checkstyle, and the unit tests.
hadoop-lint: hadoop
	$(Q)$(MAVEN) checkstyle:check test

# Hadoop's contract tests, MapReduce, Spark on three nodes, Hive and NiFi.
test-hadoop: build hadoop
	@sh mk/e2e.sh $(B) -m heavy e2e/connector $(ARGS)

# Spark in pods of the test cluster.
TEST_ALL += cluster-spark
.PHONY: cluster-spark
cluster-spark: build hadoop $(IMAGES)
	@sh mk/e2e.sh $(B) -s e2e/k8s/test_spark_pods.py $(ARGS)
