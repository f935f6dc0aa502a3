package io.github.coordd;

import com.google.gson.JsonObject;
import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.Objects;
import java.util.Optional;

/** Elects one leader among the candidates for a name. */
public final class Election {
  /**
   * The leader of an election.
   *
   * @param owner the owner of the leader's client
   * @param value the value that the leader published
   * @param fence the fencing token of the leadership
   */
  public record Leader(String owner, String value, long fence) {}

  /** One run of the function. It has its own thread, so that a planned stop is distinct from a loss. */
  private static final class Term<T> {
    private T result;
    private Throwable error;
    private boolean stopped;

    void run(Hold hold, Work<Hold, T, ?> work) {
      Thread thread = Threads.startLikeCurrent(() -> {
        try {
          result = work.run(hold);
        } catch (Throwable e) {
          error = e;
        }
      });
      hold.onLost(loss -> thread.interrupt());
      while (thread.isAlive()) {
        try {
          thread.join();
        } catch (InterruptedException e) {
          stopped = true;
          thread.interrupt();
        }
      }
    }
  }

  private final Context context;
  private final String name;
  private final LockOptions options;

  Election(Context context, String name, LockOptions options) {
    this.context = context;
    this.name = Arguments.name("name", name);
    this.options = options.requireExclusive("an election");
  }

  /**
   * Campaigns, runs a function as the leader in a new thread, and resigns when the function returns. A loss
   * interrupts the function, and the election then campaigns again.
   *
   * <p>An interrupt of the caller is a planned stop. The election interrupts the function, and renews the
   * leadership until the function returns. The caller's interrupt flag stays set, unless this method throws
   * {@link InterruptedException}.
   *
   * @param value is published to other clients, for example the leader's address
   * @throws LockLostException after a loss during a planned stop, or if the client closes
   */
  public <T, E extends Exception> T run(String value, Work<Hold, T, E> work) throws E, InterruptedException {
    Arguments.text("value", value);
    Objects.requireNonNull(work, "work");
    for (boolean wasElected = false; true; wasElected = true) {
      Term<T> term = new Term<>();
      try (Hold hold = campaign(value, wasElected)) {
        term.run(hold, work);
      } catch (LockLostException loss) {
        if (term.error instanceof Error error) {
          throw error;
        }
        boolean expected = term.error instanceof InterruptedException || term.error instanceof LockLostException;
        if (term.error != null && !expected) {
          loss.addSuppressed(term.error);
        }
        if (term.stopped || Thread.currentThread().isInterrupted() || context.isClosing()) {
          throw loss;
        }
        Scheduler.LOG.log(Level.WARNING, "the leadership ended; retrying the campaign: " + loss.getMessage(),
            expected ? null : term.error);
        continue;
      } finally {
        if (term.stopped) {
          Thread.currentThread().interrupt();
        }
      }
      return term.error == null ? term.result : Election.<T, E>rethrow(term.error);
    }
  }

  /** Reads the current leader. */
  public Optional<Leader> leader() throws InterruptedException {
    JsonObject state = context.call("GET", "/elections/" + Arguments.segment(name), null, "index");
    JsonObject leader = Json.object(state, "leader");
    if (!leader.has("fence")) {
      return Optional.empty();
    }
    String value = new String(Base64.getDecoder().decode(Json.text(leader, "value")), StandardCharsets.UTF_8);
    long fence = Long.parseUnsignedLong(Json.text(leader, "fence"));
    return Optional.of(new Leader(Json.text(leader, "owner"), value, fence));
  }

  private Hold campaign(String value, boolean wasElected) throws InterruptedException {
    long wait = options.waitOr(Clock.NEVER);
    Acquisition acquisition = new Acquisition(context, "elections", name, options, wait);
    acquisition.mode = HookEvent.Mode.ELECTION;
    acquisition.parameters.addProperty("text", value);
    if (wait > 0) {
      acquisition.policy = Policy.ofCampaign(name, wait, wasElected);
    }
    return acquisition.run();
  }

  @SuppressWarnings("unchecked") // the function declares no other checked exception
  private static <T, E extends Exception> T rethrow(Throwable error) throws E, InterruptedException {
    if (error instanceof InterruptedException interrupted) {
      Thread.interrupted();
      throw interrupted;
    }
    if (error instanceof Error fatal) {
      throw fatal;
    }
    throw (E) error;
  }
}
