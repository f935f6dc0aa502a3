package com.example.billing;

import io.github.coordd.Hook;
import io.github.coordd.HookEvent;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import org.springframework.stereotype.Component;

/** Appends to the file "events", which the instances share, so that the kernel orders their lines. */
@Component
class Recorder implements Hook {
  @Override
  public void onEvent(HookEvent event) {
    if (event.outcome() == HookEvent.Outcome.LOCKED) {
      append("locked", 0);
    }
  }

  static void append(String kind, long fence) {
    String line = kind + " " + ProcessHandle.current().pid() + " " + fence + " " + System.currentTimeMillis() + "\n";
    try (FileOutputStream events = new FileOutputStream("events", true)) {
      events.write(line.getBytes(StandardCharsets.UTF_8));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
