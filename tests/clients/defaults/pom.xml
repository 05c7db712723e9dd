<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds copies of the libraries and of the example together, so that the test installs no jar. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.example</groupId>
  <artifactId>defaults</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>java</module>
    <module>spring-boot</module>
  </modules>
</project>
