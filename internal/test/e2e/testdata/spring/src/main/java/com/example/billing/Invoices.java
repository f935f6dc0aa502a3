package com.example.billing;

import java.nio.file.Files;
import java.nio.file.Path;
import org.springframework.stereotype.Component;

/** Records each run for the test, which prolongs a run with the file "slow". */
@Component
class Invoices {
  private static final Path SLOW = Path.of("slow");

  void sendDue(long fence) throws InterruptedException {
    Recorder.append("start", fence);
    String end = "interrupted";
    try {
      Thread.sleep(100);
      if (Files.exists(SLOW)) {
        Recorder.append("slow", fence);
        while (Files.exists(SLOW)) {
          Thread.sleep(20);
        }
      }
      end = "end";
    } finally {
      Recorder.append(end, fence);
    }
  }
}
