#!/bin/sh
# Starts the actor of the conformance suite. Run `mvn test-compile` in this directory first, and then:
#
#     make test-conformance CLIENT=clients/java/actor.sh
set -eu

target=$(dirname "$0")/client/target
dependencies=$(cat "$target/runtime.classpath")

# The suite starts dozens of actors at once, and kills them, so the flags favor a quick start, little
# memory and no temporary files.
# shellcheck disable=SC2016 # The log format has dollar signs.
exec "${JAVA_HOME:+$JAVA_HOME/bin/}java" \
	-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Xms16m -Xmx160m -Xss256k \
	'-Djava.util.logging.SimpleFormatter.format=%1$tT.%1$tL %4$s %5$s%6$s%n' \
	-cp "$target/classes:$target/test-classes:$dependencies" io.github.coordd.conformance.Actor "$@"
