package io.github.coordd;

import java.time.Instant;
import java.util.Optional;

/**
 * A run of a job.
 *
 * @param key identifies the run, and is the same in all of its attempts
 * @param scheduledAt the time of the run or period; use it instead of the clock, because a retry can start late
 * @param hold the job's lock, which {@link Coordd#once} releases
 */
public record Job(String key, Optional<Instant> scheduledAt, Hold hold) {}
