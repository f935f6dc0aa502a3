/** Spring Boot's configuration of the coordd client, and a lock provider for ShedLock. */
package io.github.coordd.spring;
