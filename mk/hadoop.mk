# The connector for Spark and MapReduce. Only it needs JDK 25 and Maven 3.10.
.PHONY: hadoop
HADOOP_JAR := $(B)/hadoop/larder-hadoop-$(VERSION).jar
MAVEN = mvn -q -B -f hadoop/pom.xml -Drevision=$(VERSION) -Doutput=$(abspath $(B))/hadoop

$(HADOOP_JAR): hadoop/pom.xml $(wildcard hadoop/src/main/java/dev/larder/hadoop/*.java)
	$(call say,MAVEN,$@)
	$(Q)$(MAVEN) -Dmaven.test.skip package
	@touch $@
hadoop: $(HADOOP_JAR)
