package io.github.coordd;

/**
 * The function of an election or a job. An interrupt asks the function to stop.
 *
 * @param <A> the argument, which has the hold
 * @param <T> the result
 * @param <E> the function's checked exception
 */
@FunctionalInterface
public interface Work<A, T, E extends Exception> {
  /** Does the work. */
  T run(A argument) throws E, InterruptedException;
}
