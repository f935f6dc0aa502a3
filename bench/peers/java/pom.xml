<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <!-- Builds the worker together with the client, so that the client needs no installation. -->
  <groupId>io.github.coordd</groupId>
  <artifactId>peerbench</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <modules>
    <module>../../../clients/java/client</module>
    <module>worker</module>
  </modules>
</project>
