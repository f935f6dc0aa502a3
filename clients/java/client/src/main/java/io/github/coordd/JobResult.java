package io.github.coordd;

import java.util.Optional;

/**
 * The result of {@link Coordd#once}. The run is complete in either case.
 *
 * @param <T> the result of the function
 * @param ran whether this call ran the function
 * @param key the key of the run
 * @param value the result of the function, or null if the function did not run
 * @param warning reports a run that may be skipped or repeated by mistake; the client also logs it
 */
public record JobResult<T>(boolean ran, String key, T value, Optional<String> warning) {}
