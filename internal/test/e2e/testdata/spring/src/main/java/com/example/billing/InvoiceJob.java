package com.example.billing;

import io.github.coordd.spring.CoorddLockProvider;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

@Component
class InvoiceJob {
  private final CoorddLockProvider locks;
  private final Invoices invoices;

  InvoiceJob(CoorddLockProvider locks, Invoices invoices) {
    this.locks = locks;
    this.invoices = invoices;
  }

  @Scheduled(cron = "* * * * * *")
  @SchedulerLock(name = "invoices", lockAtLeastFor = "500ms", lockAtMostFor = "10m")
  public void send() throws InterruptedException {
    invoices.sendDue(locks.currentHold().fence());
  }
}
