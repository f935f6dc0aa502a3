package io.github.coordd.api;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.coordd.Coordd;
import io.github.coordd.CoorddException;
import io.github.coordd.Hold;
import io.github.coordd.Job;
import io.github.coordd.JobOptions;
import io.github.coordd.JobResult;
import io.github.coordd.UnavailableException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

class ConnectionTest extends NodeFixture {
  @Test
  void pingChecksLogin() {
    try (Coordd unknown = builder().login(node.app().user() + "-unknown", "password").build()) {
      assertEquals("DENIED", assertThrows(CoorddException.class, unknown::ping).code());
    }
  }

  @Test
  void pingAcceptsUserWithNames() throws Exception {
    Node.User user = node.addUserFor(name);
    Coordd restricted = open(builder().login(user.user(), user.password()));
    restricted.ping();
    assertHeldBy(restricted.lock(name));
    assertEquals("DENIED", assertThrows(CoorddException.class, () -> restricted.lock("another")).code());
  }

  @Test
  void pingReportsSilentAddress() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        Coordd unreachable = builder("https://localhost:" + silent.getLocalPort()).build()) {
      assertThrows(UnavailableException.class, () -> unreachable.ping(SHORT_WAIT));
    }
  }

  @Test
  void localQueueReportsOutage() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        Coordd unreachable = builder("https://localhost:" + silent.getLocalPort()).timeout(SHORT_WAIT).build()) {
      List<Call<?>> calls = new ArrayList<>();
      for (int i = 0; i < 1100; i++) {
        calls.add(new Call<>(() -> unreachable.tryLock(name, SHORT_WAIT)));
      }
      calls.forEach(call -> call.failsWith(UnavailableException.class));
    }
  }

  @Test
  void natsPortIsNamed() {
    try (Coordd misdirected = Coordd.builder().addresses(node.natsAddress()).timeout(Call.PATIENCE).build()) {
      String message = assertThrows(CoorddException.class, misdirected::ping).getMessage();
      assertTrue(message.contains("serves NATS"), "ping failed with " + message + ", want the port's service");
    }
  }

  @Test
  void sslContextReplacesCaFile() throws Exception {
    Coordd.Builder builder = Coordd.builder().addresses(node.address()).timeout(Call.PATIENCE);
    builder.sslContext(node.sslContext()).login(node.app().user(), node.app().password());
    assertHeldBy(open(builder).lock(name));
  }

  @Test
  void addressHasPathPrefix() throws Exception {
    List<URI> unprefixed = new CopyOnWriteArrayList<>();
    try (Proxy proxy = new Proxy(node);
        Coordd proxied = builder(proxy.address()).build()) {
      proxy.handle("/", exchange -> {
        unprefixed.add(exchange.getRequestURI());
        Proxy.respond(exchange, 404, "not found");
      });
      proxied.ping();
      Hold first = rival.lock(name);
      List<Call<JobResult<String>>> jobs = new ArrayList<>();
      for (int i = 0; i < 50; i++) { // enough calls to share requests
        JobOptions key = JobOptions.key("key-" + i);
        jobs.add(new Call<>(() -> proxied.once(name, key, Job::key)));
      }
      awaitWaiters(jobs.size());
      first.close();
      for (Call<JobResult<String>> job : jobs) {
        assertTrue(job.get().ran(), "once skipped a new key, want a run");
      }
      assertOutlastsTtl(proxied.lock(name, RENEWED_SOON));
    }
    assertFree();
    assertEquals(List.of(), unprefixed, "the requests without the prefix");
  }
}
