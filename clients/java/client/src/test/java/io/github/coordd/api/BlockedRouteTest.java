package io.github.coordd.api;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/** Runs alone, because its handshakes and plain requests need most of the CPU time. */
@Isolated
class BlockedRouteTest extends NodeFixture {
  @Test
  void holdsOutlastBlockedRoute() throws Exception {
    // Three plain connections would need more than a lease for one round of renewals.
    SharingTest.keepsHolds(this, 400, exchange -> Proxy.respond(exchange, 403, "<html>Forbidden</html>"));
  }
}
