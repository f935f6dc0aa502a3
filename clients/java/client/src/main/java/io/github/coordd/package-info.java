/** Locks with fencing tokens, elections, run-once jobs and IDs. Start with {@link io.github.coordd.Coordd}. */
package io.github.coordd;
