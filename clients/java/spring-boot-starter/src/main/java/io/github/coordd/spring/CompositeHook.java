package io.github.coordd.spring;

import io.github.coordd.Hook;
import io.github.coordd.HookEvent;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/** Calls several hooks in order. A hook that fails does not affect the others. */
record CompositeHook(List<Hook> hooks) implements Hook {
  private static final System.Logger LOG = System.getLogger("io.github.coordd");

  @Override
  public Hook begin(Step step, String name, HookEvent.Mode mode) {
    List<Hook> begun = new ArrayList<>();
    forEach(hook -> begun.add(hook.begin(step, name, mode)));
    return new CompositeHook(begun);
  }

  @Override
  public void onEvent(HookEvent event) {
    forEach(hook -> hook.onEvent(event));
  }

  private void forEach(Consumer<Hook> call) {
    for (Hook hook : hooks) {
      try {
        call.accept(hook);
      } catch (RuntimeException e) {
        LOG.log(Level.WARNING, "a hook failed", e);
      }
    }
  }
}
