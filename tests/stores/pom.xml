<?xml version="1.0" encoding="UTF-8"?>
<!-- Aiven's tiered storage plugin with its file system backend, for the Java brokers of mixed clusters. Its libraries stay
     out of Kafka's class path. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>corelog</groupId>
  <artifactId>corelog-tests-tiered-storage</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.aiven</groupId>
      <artifactId>tiered-storage-for-apache-kafka-core</artifactId>
      <version>1.0.0</version>
    </dependency>
    <dependency>
      <groupId>io.aiven</groupId>
      <artifactId>tiered-storage-for-apache-kafka-storage-filesystem</artifactId>
      <version>1.0.0</version>
    </dependency>
  </dependencies>
</project>
